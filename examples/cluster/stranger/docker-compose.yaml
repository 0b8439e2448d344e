# Somebody else's application, which the same KMS allows. It has copies of the programs, with their variables.
name: stranger
x-agent-settings: &agent-settings |
  [identity]
  directory = "/run/svid"
services:
  dstack-agent:
    image: registry.example.com/dstack-agent:1
    restart: always
    cap_drop: [ALL]
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
      - /dstack/.host-shared:/dstack/.host-shared:ro
      - dstack:/run/dstack
      - svid:/run/svid
    labels: { settings: *agent-settings }
    configs:
      - { source: agent, target: /etc/dstack/dstack.toml }
  payments:
    image: registry.example.com/payments:1
    restart: always
    depends_on: [dstack-agent]
    environment:
      LISTEN_ADDRESS: 0.0.0.0:7001
      PEER_ADDRESS: orders.example.com:7002
      CALLER_APP_ID: c8b725501d79025648d8ba9c935a1bd65bd2c0e7
      PEER_APP_ID: 3b2a57cae3bf769333c34678231d955a33fb0e80
    volumes: ['dstack:/run/dstack:ro']
  orders:
    image: registry.example.com/orders:1
    restart: always
    depends_on: [dstack-agent]
    environment:
      LISTEN_ADDRESS: 0.0.0.0:7002
      PEER_ADDRESS: invoices.example.com:7003
      CALLER_APP_ID: abe77e8946ba2a8559f06f7e9fe06412cde35474
      PEER_APP_ID: c8b725501d79025648d8ba9c935a1bd65bd2c0e7
    volumes: ['dstack:/run/dstack:ro', 'svid:/run/svid:ro']
  invoices:
    image: registry.example.com/invoices:1
    restart: always
    depends_on: [dstack-agent]
    environment:
      LISTEN_ADDRESS: 0.0.0.0:7003
      PEER_ADDRESS: payments.example.com:7001
      CALLER_APP_ID: 3b2a57cae3bf769333c34678231d955a33fb0e80
      PEER_APP_ID: abe77e8946ba2a8559f06f7e9fe06412cde35474
    volumes: ['dstack:/run/dstack:ro']
volumes:
  dstack: { driver_opts: { type: tmpfs, device: tmpfs } }
  svid: { driver_opts: { type: tmpfs, device: tmpfs } }
configs:
  agent: { content: *agent-settings }
