import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { call } from '../support/running-agent.js';
import { dstack } from '../support/bin/run-dstack.js';
import { startMachine } from '../support/cli/machines.js';

vi.setConfig({ testTimeout: 60_000 });

const page = readFileSync(new URL('../../docs/guides/verifying-an-application.md', import.meta.url), 'utf8');
const examples = [...page.matchAll(/```console\n\$ (.*)\n([^]*?)```/g)].map(([, command = '', output = '']) => ({
  command,
  output,
}));

/** Without hashes and dates. */
const general = (text: string): string =>
  text.replaceAll(/\b[0-9a-f]{8}(…|[0-9a-f]{32,})/g, '<hash>').replaceAll(/\d{4}-[\d-]+T[\d:]+Z/g, '<date>');

it('every command on the page gives the answer below it', async () => {
  const { agent, url, trust, composeFile, osImage } = await startMachine('tdx');
  const other = join(agent.directory.path, 'other.json');
  writeFileSync(other, '{"manifest_version":2}');
  const names: Readonly<Record<string, string>> = {
    'https://app.example.com': url,
    'app-compose.json': composeFile,
    'other-compose.json': other,
    'images.json': String(trust.knownMeasurements),
    '67549a6d…': osImage,
  };
  expect(examples).toHaveLength(3);
  for (const { command, output } of examples) {
    const [first = '', second] = command.split(' | ');
    const { json: quote } = await call(agent.directory.dstackSock, 'http://localhost/GetQuote');
    const input = second === undefined ? '' : JSON.stringify(quote);
    const given = (second ?? first)
      .split(' ')
      .slice(1)
      .filter((word) => word !== '--online');
    const args = given.map((word) => names[word] ?? word);
    // What the vendor publishes about a machine of the development platform, in place of the network.
    const vendor = ['--collateral', String(trust.collateral), ...trust.roots.flatMap((root) => ['--root', root])];
    const { stdout } = await dstack([...args, ...vendor], { input });
    expect(general(stdout.toString())).toBe(general(output));
  }
});
