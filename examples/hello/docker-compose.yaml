services:
  hello:
    # The image of the Containerfile. Add its digest before you deploy: …@sha256:…
    image: registry.example.com/hello:1
    environment:
      # Sealed. The machine opens it at boot and hands it to Compose.
      API_KEY: ${API_KEY}
    ports:
      - '3000:3000'
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
