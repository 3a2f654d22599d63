name: blog
services:
  web:
    image: example.com/app:1
    scale: 0
    environment: { A: "1" }
