# Add each image's digest before you deploy: …@sha256:…
name: invoices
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
  invoices:
    # The image of the Containerfile.
    image: registry.example.com/invoices:1
    restart: always
    depends_on: [dstack-agent]
    environment:
      LISTEN_ADDRESS: 0.0.0.0:7003
      PEER_ADDRESS: payments.example.com:7001
      # It serves orders, and calls payments. Their ids stand in this file, so that the compose hash covers them.
      CALLER_APP_ID: 3b2a57cae3bf769333c34678231d955a33fb0e80
      PEER_APP_ID: abe77e8946ba2a8559f06f7e9fe06412cde35474
    ports: ['7003:7003']
    volumes: ['dstack:/run/dstack:ro']
volumes:
  dstack: { driver_opts: { type: tmpfs, device: tmpfs } }
