services:
  shop:
    # The image of the Containerfile. Add its digest before you deploy: …@sha256:…
    image: registry.example.com/shop:1
    environment:
      # Not sealed: the host could replace a sealed address with that of its own server.
      VAULT_ADDR: https://vault.example.com:8200
    restart: on-failure
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
