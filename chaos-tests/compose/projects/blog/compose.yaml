# The uploads are only in the image's VOLUME.
services:
  wordpress:
    image: wordpress:6
    restart: always
    ports: ["8080:80"]
    depends_on: [db]
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: blog
      WORDPRESS_DB_USER: blog
      WORDPRESS_DB_PASSWORD: example
      TZ: UTC
    volumes: ["./uploads.ini:/usr/local/etc/php/conf.d/uploads.ini"]
  db:
    image: mariadb:10
    command: mariadbd --bind-address=db
    restart: always
    environment:
      MARIADB_DATABASE: blog
      MARIADB_USER: blog
      MARIADB_PASSWORD: example
      TZ: UTC
    volumes: ["tables:/var/lib/mysql"]
volumes:
  tables:
