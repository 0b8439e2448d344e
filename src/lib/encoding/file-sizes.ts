// The greatest sizes of files that both services and commands read, in bytes (docs/reference/limits.md, "Files").

export const MAX_JSON_BYTES = 16 * 1024 * 1024;
export const MAX_ROOT_BYTES = 64 * 1024;
export const MAX_SNP_REQUIREMENTS_BYTES = 256 * 1024;
export const MAX_EXPECT_BYTES = 1024 * 1024;
