# Add each image's digest before you deploy: …@sha256:…
name: orders
x-agent-settings: &agent-settings |
  [identity]
  directory = "/run/svid"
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
      - svid:/run/svid
    # Compose replaces the container, and so its settings, when this label changes.
    labels: { settings: *agent-settings }
    configs:
      - { source: agent, target: /etc/dstack/dstack.toml }
  orders:
    # The image of the Containerfile.
    image: registry.example.com/orders:1
    restart: always
    depends_on: [dstack-agent]
    environment:
      LISTEN_ADDRESS: 0.0.0.0:7002
      PEER_ADDRESS: invoices.example.com:7003
      # It serves payments, and calls invoices. Their ids stand in this file, so that the compose hash covers them.
      CALLER_APP_ID: abe77e8946ba2a8559f06f7e9fe06412cde35474
      PEER_APP_ID: c8b725501d79025648d8ba9c935a1bd65bd2c0e7
    ports: ['7002:7002']
    volumes: ['dstack:/run/dstack:ro', 'svid:/run/svid:ro']
volumes:
  dstack: { driver_opts: { type: tmpfs, device: tmpfs } }
  svid: { driver_opts: { type: tmpfs, device: tmpfs } }
configs:
  agent: { content: *agent-settings }
