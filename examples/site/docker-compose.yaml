# A site with a public certificate, whose key the evidence names. See docs/guides/public-site.md.
# Write every value out. With a variable of Compose, the host could choose it, and no verifier would notice.
x-common: &common
  # The image of the Containerfile. Add its digest before you deploy: …@sha256:…
  image: registry.example.com/site:1
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  restart: unless-stopped

services:
  # Ends TLS, and gets and renews the certificate. It has no socket of the agent.
  caddy:
    <<: *common
    environment:
      SITE_NAME: app.example.com
      ACME_CA: https://acme-v02.api.letsencrypt.org/directory
      CADDYFILE: |
        {
          admin off
          storage file_system {$$STORAGE}
          auto_https disable_redirects
          servers {
            protocols h1 h2
          }
        }

        {$$SITE_NAME} {
          tls {
            issuer acme {
              dir {$$ACME_CA}
              # Caddy would retry with a staging account, which a CAA record with accounturi refuses.
              test_dir {$$ACME_CA}
              disable_http_challenge
            }
          }

          # Addresses, not names: while a container is down, Docker asks the host's DNS server for its name.
          handle /attestation {
            reverse_proxy 172.30.0.3:3000
          }
          handle {
            reverse_proxy 172.30.0.4:8080
          }

          # The public record of the account at the CA, for a CAA record.
          handle /acme-account {
            root * {$$STORAGE}/acme
            try_files /*/users/default/default.json =404
            file_server
          }
        }
      XDG_CONFIG_HOME: /tmp
      XDG_DATA_HOME: /tmp
    # Each version has a storage of its own, and so a new key. Only the account at the CA is kept.
    command:
      - sh
      - -euc
      - |
        sum=$$(sha256sum < /dstack/app-compose.json)
        version=$${sum%% *}
        account=/account/$$(echo "$$ACME_CA" | cut -d / -f 3)
        export STORAGE="/versions/$$version"
        find /versions -mindepth 1 -maxdepth 1 ! -name "$$version" -exec rm -r {} +
        mkdir -p "$$STORAGE" "$$account"
        ln -sfn "$$account" "$$STORAGE/acme"
        printenv CADDYFILE > /tmp/Caddyfile
        exec caddy run --config /tmp/Caddyfile --adapter caddyfile
    ports:
      - '443:443'
    volumes:
      - /dstack/app-compose.json:/dstack/app-compose.json:ro
      - versions:/versions
      - account:/account
    tmpfs:
      - /tmp
    networks:
      default: { ipv4_address: 172.30.0.2 }

  # Serves /attestation. Only Caddy's user can read the certificates, and the keys lie beside them, so add nothing to this service.
  attestation:
    <<: *common
    command: [node, server.mjs, /dstack/app-compose.json, /versions]
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
      - /dstack/app-compose.json:/dstack/app-compose.json:ro
      - versions:/versions:ro
    networks:
      default: { ipv4_address: 172.30.0.3 }

  # Put your application here. It serves plain HTTP on port 8080, and publishes no port.
  app:
    <<: *common
    command: [caddy, respond, --listen, ':8080', 'hello from inside the machine']
    networks:
      default: { ipv4_address: 172.30.0.4 }

networks:
  default:
    ipam:
      # Further services get their addresses from ip_range.
      config: [{ subnet: 172.30.0.0/24, ip_range: 172.30.0.128/25 }]

volumes:
  versions:
  account:
