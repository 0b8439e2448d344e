// Input as people save and type it. `inputs/cases.json` gives each right result in words; RESULTS makes assertions of them.
import { exec } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { basename, join } from 'node:path';
import { pino } from 'pino';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createGuestAgentApp } from '../../src/app/agent/guest-agent.ts';
import { tryPolicy } from '../../src/cli/kms/check/policy.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { loadConfigFile } from '../../src/lib/config/load-file.ts';
import { createAgentDirectory } from '../support/agent-directory.ts';
import { DSTACK } from '../support/bin/command.ts';
import { captureJson, capturePath } from '../support/conformance.ts';
import { completedConfig } from '../support/kms/completed-config.ts';

interface Case {
  readonly run?: string;
  readonly policy?: string;
  readonly compose?: string;
  readonly right: string;
}
type Outcome = readonly [status: number, output: string];

const CURL = 'curl -s --unix-socket "$DSTACK_SIMULATOR_ENDPOINT"';
const KEY_OF_A = { sameAs: `${CURL} http://localhost/GetKey -d '{"path":"a"}'` };
const ACCEPTED = /^(GENUINE|SIMULATED)/m;

/** Text that only one case has; exit or HTTP status; the output, or a command with the same output. */
const RESULTS: readonly (readonly [string, number, RegExp | { readonly sameAs: string }])[] = [
  ['clean/quote.json .* --compose clean/', 0, ACCEPTED],
  ['audit verify clean/audit', 0, /signed/],
  ['audit/unsigned ', 1, /no record is signed/i],
  ['audit/unsigned-end', 0, /no signature covers records 4 to 6/i],
  ['audit/damaged', 1, /what follows record 3 .* damaged/],
  ['GetKey.path=a', 400, /path.*body/],
  ['-X GET', 400, /URL/],
  ['altNames', 400, /alt_names/],
  ['app-twice', 1, /apps\..* twice/],
  ['key-twice', 1, /public_logs is there twice/],
  ['short-hash', 1, /composeHashes.*63 digits, not 64/],
  ['empty-hash', 1, /osImages.*0 digits/],
  ['policy/status-case', 1, /UpToDate, SWHardeningNeeded/],
  ['app-id-eip55', 0, /^OK/],
  ['log-level', 0, /^OK/],
  ['address-with-port', 1, /the port belongs in rpc\.port/],
  ['tilde', 0, /^OK/],
  // The table now chooses the type.
  ['policy-without-type', 0, /^OK/],
  ['--at 20261226', 2, /--at/],
  ['--app-id 42070d8b', 0, /"appId":"42070d8b/],
  ['--since 01/12', 2, /--since.*ISO 8601/],
  ['Asia/Tokyo', 0, { sameAs: 'dstack audit export clean/audit' }],
  ['0X12AB', 200, /"quote"/],
  ['policy/bom', 0, /^0 applications/],
  ['policy/utf16', 1, /utf16\.json is not UTF-8 text: save it as UTF-8/],
  ['utf16.toml', 2, /utf16\.toml is not UTF-8 text: save it as UTF-8/],
  ['latin1', 2, /latin1\.toml is not UTF-8 text: save it as UTF-8/],
  ['UPPER', 0, /^OK/],
  ['evidence/utf16', 2, /utf16\.json.*save it as UTF-8/],
  ['curl-i', 0, ACCEPTED],
  ['gpus-bom', 0, ACCEPTED],
  ['event-log-as-list', 0, ACCEPTED],
  ['collateral-bom', 0, ACCEPTED],
  ['request/bom', 200, KEY_OF_A],
  ['empty-first-line', 200, KEY_OF_A],
  ['final-newline', 1, /would match without the final newline/],
  ['--compose compose/bom', 1, /would match without the byte order mark/],
  ['docker-compose.yaml', 1, /(no|not an) app-compose\.json/],
  ['^compose/bom', 1, /byte order mark/],
  ['compose/trailing-comma', 1, /line \d+, column \d+/],
  ['table-twice', 2, /\[core\] is there twice/],
  ['config/trailing-comma', 2, /line \d+, column \d+: trailing comma/],
  ['config/status-case', 1, /UpToDate, SWHardeningNeeded/],
  ['error-page', 2, /web page/],
  ['cut-short', 2, /odd number of digits/],
  ['verify 127.0.0.1', 2, /https:\/\//],
  ['audit/crlf', 1, /line ends/],
];

const directory = createAgentDirectory();
const agent = createGuestAgentApp(directory.config());
const inputPath = (name: string): string => capturePath(`inputs/${name}`);

beforeAll(async () => {
  writeFileSync(join(directory.path, 'dstack'), `#!/bin/sh\nexec '${process.execPath}' '${DSTACK}' "$@"\n`, {
    mode: 0o755,
  });
  await agent.start();
});
afterAll(async () => {
  await agent.stop(0);
  directory.remove();
});

/** Of curl, the HTTP status and the answer itself count, not what a pipe makes of them. */
function shell(command: string): Promise<Outcome> {
  const isCurl = command.startsWith('curl');
  const env = {
    PATH: `${directory.path}:${process.env['PATH']}`,
    HOME: directory.path,
    DSTACK_SIMULATOR_ENDPOINT: directory.dstackSock,
  };
  return new Promise((resolve) => {
    exec(
      isCurl ? `${command.split(' | ')[0]} -w '%{stderr}%{http_code}'` : command,
      { cwd: inputPath(''), env },
      (error, stdout, stderr) =>
        resolve(isCurl ? [Number(stderr), stdout] : [error === null ? 0 : Number(error.code ?? -1), stdout + stderr]),
    );
  });
}

/** These files are fragments, and a KMS needs a policy and an admin token. Both are appended. */
const FRAGMENT = /(?<=config check kms )config\/(?:address-with-port|tilde|policy-without-type|UPPER)\.\w+/;

function completed(name: string): string {
  const saved = readFileSync(inputPath(name));
  const policy = saved.includes('auth_api') ? '' : '[core.auth_api.webhook]\nurl = "http://127.0.0.1:1"\n';
  const more = `\n[core.admin]\nauth_token_hash = "${'ab'.repeat(32)}"\n${policy}`;
  const path = join(directory.path, basename(name));
  writeFileSync(path, Buffer.concat([saved, Buffer.from(more)]));
  return path;
}

/** These cases are about reading files. Their evidence is a simulated recording, and they name few expectations. */
const VERDICT = /^dstack verify \S+/;
const WAIVERS = '--accept simulated,recording,any-application,any-os-image,unpinned-kms';

async function outcomeOf({ run, policy, compose = '' }: Case): Promise<Outcome> {
  if (run !== undefined) return shell(run.replace(FRAGMENT, completed).replace(VERDICT, `$& ${WAIVERS}`));
  if (policy !== undefined) {
    const core = {
      handover: 'off',
      insecure_skip_self_authorization: true,
      auth_api: { type: 'file', file: { path: inputPath(policy) } },
    };
    const { status, says } = await tryPolicy(parseKmsConfig({ core }, 'test'));
    return [status === 'failed' ? 1 : 0, says];
  }
  return startAgent({ default: { core: { compose_file: inputPath(compose) } } });
}

async function startAgent(change: Record<string, unknown>): Promise<Outcome> {
  const own = createAgentDirectory();
  const config = own.config(change);
  const app = createGuestAgentApp(config, { log: pino({ level: config.logLevel }, { write() {} }) });
  try {
    await app.start();
    return [0, 'started'];
  } catch (error) {
    return [1, String(error)];
  } finally {
    await app.stop(0);
    own.remove();
  }
}

it.each(
  captureJson<Case[]>('inputs/cases.json').map(
    (each) => [each.run ?? each.policy ?? each.compose ?? '', each] as const,
  ),
)('%s', async (name, each) => {
  const rows = RESULTS.filter(([pattern]) => new RegExp(pattern).test(name));
  expect(rows, `one assertion for "${each.right}"`).toHaveLength(1);
  for (const [, status, output] of rows)
    expect(await outcomeOf(each), each.right).toEqual([
      status,
      output instanceof RegExp ? expect.stringMatching(output) : (await shell(output.sameAs))[1],
    ]);
});

it('takes the accepted log level and home directory as they were meant', async () => {
  expect(await startAgent(loadConfigFile(inputPath('config/log-level.toml')) as Record<string, unknown>)).toEqual([
    0,
    'started',
  ]);
  expect(completedConfig(loadConfigFile(inputPath('config/tilde.toml'))).certDir).toBe(join(homedir(), 'keys'));
});
