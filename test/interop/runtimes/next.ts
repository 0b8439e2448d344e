// Next.js takes long to build, so one application has all probes, and the pages that show when a key is fetched.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { type Host, inChromium, versionOf } from './hosts.ts';
import { IN_BROWSERS, ON_SERVERS } from './probes.ts';
import { ENVIRONMENT, type Project, run } from './project.ts';
import { type Given, startProbedSystem } from './system.ts';

const CONNECTION = { top: "import { connection } from 'next/server';", first: 'await connection();' };
const DYNAMIC = { top: "export const dynamic = 'force-dynamic';", first: '' };
const PLAIN = { top: '', first: '' };
const CACHED = { top: 'export const revalidate = 3600;', first: '' };

/** Ways to write a page or a route that shows a key, and the agent whose key it then shows. */
const FORMS = [
  { path: 'key/plain/page', ...PLAIN, agent: 'build' },
  { path: 'key/connection/page', ...CONNECTION, agent: 'server' },
  { path: 'key/dynamic/page', ...DYNAMIC, agent: 'server' },
  { path: 'key/plain-route/route', ...PLAIN, agent: 'server' },
  { path: 'key/cached-route/route', ...CACHED, agent: 'build' },
  { path: 'key/connection-route/route', ...CONNECTION, agent: 'server' },
  { path: 'key/dynamic-route/route', ...DYNAMIC, agent: 'server' },
] as const;

function sourceOf({ path, top, first }: (typeof FORMS)[number], keyName: string): string {
  const key = `Buffer.from(await new DstackClient().getKey('${keyName}')).toString('hex')`;
  const exported = path.endsWith('/page')
    ? `export default async function Page() { ${first} return <p>{${key}}</p>; }`
    : `export async function GET() { ${first} return new Response(${key}); }`;
  return `import { DstackClient } from '@dstack/sdk';\n${top}\n${exported}`;
}

function writeApplication(folder: string, keyName: string): void {
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(folder, 'app', path)), { recursive: true });
    writeFileSync(join(folder, 'app', `${path}.js`), text);
  };
  write('layout', 'export default function Layout({ children }) { return <html><body>{children}</body></html>; }');
  for (const form of FORMS) write(form.path, sourceOf(form, keyName));
  for (const probe of ON_SERVERS)
    write(
      `server/${probe}/route`,
      `import { run } from '../../../${probe}.mjs';
      export async function GET() { return new Response(await run()); }`,
    );
  for (const probe of IN_BROWSERS)
    write(
      `browser/${probe}/page`,
      `'use client';
      import { useEffect } from 'react';
      import { run } from '../../../${probe}.mjs';
      export default function Page() { useEffect(() => void (globalThis.outcome = run()), []); return null; }`,
    );
}

async function originOf(server: ChildProcess): Promise<string> {
  assert.ok(server.stdout);
  for await (const line of createInterface(server.stdout)) {
    const [origin] = /http:\/\/127\.0\.0\.1:\d+/.exec(line) ?? [];
    if (origin !== undefined) return origin;
  }
  throw new Error('next start has ended');
}

export class NextApplication {
  readonly #project: Project;
  readonly #given: Given;
  #origin: Promise<string> | undefined;
  #server: ChildProcess | undefined;
  #keyAtBuild = '';

  readonly hosts: readonly Host[] = [
    { row: `Next.js ${versionOf('next')}, route handler`, run: (probe) => this.#get(`server/${probe}`) },
    {
      row: `Next.js ${versionOf('next')}, client component`,
      isBrowser: true,
      run: async (probe) => inChromium(`${await this.#started()}/browser/${probe}`, this.#project),
    },
  ];

  constructor(project: Project, given: Given) {
    this.#project = project;
    this.#given = given;
  }

  /** The application was built beside one agent, and runs beside another. */
  async checkWhenKeysAreFetched(): Promise<void> {
    for (const { path, agent } of FORMS) {
      const text = await this.#get(dirname(path));
      const keys = Object.entries({ build: this.#keyAtBuild, server: this.#given.expectedKey });
      const shown = keys.filter(([, key]) => text.includes(key)).map(([name]) => name);
      assert.deepEqual(shown, [agent], `${path} shows the keys of these agents: ${shown.join(', ')}`);
    }
  }

  stop(): void {
    this.#server?.kill();
  }

  async #get(path: string): Promise<string> {
    return (await fetch(`${await this.#started()}/${path}`)).text();
  }

  #started(): Promise<string> {
    return (this.#origin ??= this.#buildAndStart());
  }

  async #buildAndStart(): Promise<string> {
    const { folder, tools, elsewhere } = this.#project;
    const next = join(tools, 'next/dist/bin/next');
    const beside = ({ agentSocket }: Given): object => ({ HOME: elsewhere, DSTACK_SIMULATOR_ENDPOINT: agentSocket });
    writeApplication(folder, this.#given.keyName);

    const laptop = await startProbedSystem();
    this.#keyAtBuild = laptop.given.expectedKey;
    const said = await run(folder, [process.execPath, next, 'build'], beside(laptop.given)).finally(() =>
      laptop.stop(),
    );
    process.stderr.write(`${said}\n`);

    this.#server = spawn(process.execPath, [next, 'start', '--hostname', '127.0.0.1', '--port', '0'], {
      cwd: folder,
      env: { ...ENVIRONMENT, ...beside(this.#given) },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    return originOf(this.#server);
  }
}
