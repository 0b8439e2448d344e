export const PLATFORMS: readonly string[];

export function startSystem(
  root: string,
  platform: string,
): Promise<{ readonly file: string; log(): string; stop(): Promise<void> }>;
