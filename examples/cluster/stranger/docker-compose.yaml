# Somebody else's application, which the same KMS allows. It has copies of both programs.
name: stranger
services:
  payments:
    image: registry.example.com/payments:1
  orders:
    image: registry.example.com/orders:1
