// The lean KMS has this file in place of neighbours.ts. Its image holds no projects, so it needs no reader of YAML.
export const neighboursOf = (): never[] => [];
