name: invoices
services:
  invoices:
    # The image of the Containerfile. Add its digest before you deploy: …@sha256:…
    image: registry.example.com/invoices:1
    environment:
      LISTEN_ADDRESS: 0.0.0.0:7003
      PEER_ADDRESS: payments.example.com:7001
      # Whom it trusts. Write the id into this file, so that the compose hash covers it.
      PEER_APP_ID: <application id of payments>
    ports:
      - '7003:7003'
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
    restart: unless-stopped
