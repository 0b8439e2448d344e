name: orders
services:
  orders:
    # The image of the Containerfile. Add its digest before you deploy: …@sha256:…
    image: registry.example.com/orders:1
    environment:
      SPIFFE_ENDPOINT_SOCKET: unix:///var/run/dstack.sock
      LISTEN_ADDRESS: 0.0.0.0:7002
      PEER_ADDRESS: payments.example.com:7001
      # Whom it trusts. Write the id into this file, so that the compose hash covers it.
      PEER_APP_ID: <application id of payments>
    ports:
      - '7002:7002'
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
    restart: unless-stopped
