import { existsSync, readFileSync, writeFileSync } from 'node:fs';

/** The stored projects of dstack-node 0.7 and earlier name their image by a tag. This upgrade step of the changelog keeps their compose hash. */
export function acceptTaggedImage(project: string): void {
  // The command refuses an entry that has no effect.
  if (readFileSync(`${project}/compose.yaml`, 'utf8').includes('@sha256:')) return;
  const path = `${project}/dstack-app.toml`;
  const settings = existsSync(path) ? readFileSync(path, 'utf8') : '';
  writeFileSync(path, `insecure_unmeasured = ["services.web.image"]\n${settings}`);
}
