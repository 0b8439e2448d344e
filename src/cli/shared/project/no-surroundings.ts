// The lean KMS has this file in place of surroundings.ts. Its image holds no projects, so it needs no reader of YAML.
export const neighboursOf = (): never[] => [];
export const holdsDevelopmentFiles = (): boolean => false;
export const separatedFolder = (): undefined => undefined;
