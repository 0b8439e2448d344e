# Add each image's digest before you deploy: …@sha256:…
name: payments
services:
  dstack-agent:
    image: registry.example.com/dstack-agent:1
    restart: always
    cap_drop: [ALL]
    ports: ['8091:8090']
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
      - /dstack/.host-shared:/dstack/.host-shared:ro
      - dstack:/run/dstack
  payments:
    # The image of the Containerfile.
    image: registry.example.com/payments:1
    restart: always
    depends_on: [dstack-agent]
    environment:
      LISTEN_ADDRESS: 0.0.0.0:7001
      PEER_ADDRESS: orders.example.com:7002
      # It serves invoices, and calls orders. Their ids stand in this file, so that the compose hash covers them.
      CALLER_APP_ID: c8b725501d79025648d8ba9c935a1bd65bd2c0e7
      PEER_APP_ID: 3b2a57cae3bf769333c34678231d955a33fb0e80
    ports: ['7001:7001']
    volumes: ['dstack:/run/dstack:ro']
volumes:
  dstack: { driver_opts: { type: tmpfs, device: tmpfs } }
