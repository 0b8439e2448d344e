images:
  # The image of `npm run container`. With --lean it would lack the agent and the simulator.
  agent: ""
  payments: ""
  orders: ""

kms:
  url: https://kms:8000
  # The public key of its root CA, in hex: `ca_pubkey` of Bootstrap.
  caPubkey: ""

# The simulated hardware, which the KMS must trust too. Whoever has the seed can pass for any application.
simulation:
  seed: ""
  # The certificate in the KMS's core.attestation.root_ca.tdx, as PEM.
  tdxRoot: ""
  osImageHash: ""

hostAliases: []

programs:
  payments: { port: 7001, peer: orders }
  orders: { port: 7002, peer: payments }

# The programs in the pod of each application.
applications:
  payments: [payments]
  orders: [orders]
  stranger: [payments, orders]
