import { spawnSync } from 'node:child_process';
import type { TestContext } from 'vitest';

/** The argument with which each program only prints something. */
const PROBES = {
  age: '--version',
  caddy: 'version',
  cargo: '--version',
  flock: '--version',
  go: 'version',
  iconv: '--version',
  h2load: '--version',
  haproxy: '-v',
  git: '--version',
  jq: '--version',
  // LibreSSL and OpenSSL 1 lack this option, and others that the tests use.
  openssl: 'list -providers',
  pebble: '-h',
  python3: '--version',
  setpriv: '--version',
  socat: '-V',
  strip: '--version',
  syft: '--version',
  tinyproxy: '-v',
  // This one also fails where users may not make namespaces.
  unshare: '-rnm true',
};

/** Skips a test, with the reason, where a program is not installed. With REQUIRE_DEVICES=1 it fails instead. */
export function requireProgram({ task, skip }: TestContext, program: keyof typeof PROBES): void {
  task.meta.exercises = `the ${program} program`;
  if (spawnSync(program, PROBES[program].split(' ')).status === 0) return;
  if (process.env['REQUIRE_DEVICES'] === '1') throw new Error(`${program} is not installed`);
  skip(`${program} is not installed`);
}
