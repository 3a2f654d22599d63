services:
  mqtt:
    image: eclipse-mosquitto:2
    container_name: mosquitto
    restart: unless-stopped
    ports: ["1883:1883", "1884:1884"]
    volumes:
      - ./config:/mosquitto/config
      - ./data:/mosquitto/data
