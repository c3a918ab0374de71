# One broker. Services in this file connect to weir:29092; clients on the host connect to localhost:9092.
#
#   docker compose -f broker/package/compose.yaml up -d --wait
#
# This builds the image if it is missing. To skip that build, use `broker/package/image.py` and `docker load`.
services:
  weir:
    image: weir
    build:
      context: ../..
      dockerfile: broker/package/Dockerfile
    ports:
      - "9092:9092"
    environment:
      KAFKA_LISTENERS: INSIDE://:29092,OUTSIDE://:9092
      KAFKA_ADVERTISED_LISTENERS: INSIDE://weir:29092,OUTSIDE://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
    volumes:
      - data:/var/lib/weir
    stop_grace_period: 15s
    restart: unless-stopped

volumes:
  data:
