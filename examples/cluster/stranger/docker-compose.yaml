# Somebody else's application, which the same KMS allows. It has copies of the programs.
name: stranger
services:
  payments:
    image: registry.example.com/payments:1
  orders:
    image: registry.example.com/orders:1
  invoices:
    image: registry.example.com/invoices:1
