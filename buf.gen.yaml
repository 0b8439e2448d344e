version: v2
clean: true
plugins:
  - local: protoc-gen-es
    out: gen
    opt:
      - target=ts
      - import_extension=ts
      # tsconfig.json asks for syntax that can be erased; a TypeScript enum cannot.
      - erasable_syntax=true
