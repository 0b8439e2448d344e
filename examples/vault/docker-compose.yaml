# Add each image's digest before you deploy: …@sha256:…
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
  shop:
    # The image of the Containerfile.
    image: registry.example.com/shop:1
    # It also fails, and so starts again, while the agent is still starting.
    restart: on-failure
    depends_on: [dstack-agent]
    environment:
      # Not sealed: the host could replace a sealed address with that of its own server.
      VAULT_ADDR: https://vault.example.com:8200
    volumes: ['dstack:/run/dstack:ro']
volumes:
  dstack: { driver_opts: { type: tmpfs, device: tmpfs } }
