services:
  hello:
    # Your image, with Node.js, dstack-node and server.mjs. Add its digest before you deploy: …@sha256:…
    image: registry.example.com/hello:1
    command: dstack run --key SIGNING_KEY=signing --sealed-env /run/sealed-env -- node server.mjs
    environment:
      - HOST=0.0.0.0
      # A name without a value goes into allowed_envs.
      - API_KEY
    ports:
      - '3000:3000'
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
      - ./.sealed-env:/run/sealed-env:ro
