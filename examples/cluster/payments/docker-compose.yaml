name: payments
services:
  payments:
    # The image of the Containerfile. Add its digest before you deploy: …@sha256:…
    image: registry.example.com/payments:1
    environment:
      SPIFFE_ENDPOINT_SOCKET: unix:///var/run/dstack.sock
      LISTEN_ADDRESS: 0.0.0.0:7001
      PEER_ADDRESS: orders.example.com:7002
      # Whom it trusts. Write the id into this file, so that the compose hash covers it.
      PEER_APP_ID: <application id of orders>
    ports:
      - '7001:7001'
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
    restart: unless-stopped
