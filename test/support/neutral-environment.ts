// Runs once before the workers start. They and all their children inherit what it leaves, so no test depends on the shell
// that started it. A test that needs one of these variables sets it.
import { chmodSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestProject } from 'vitest/node';

declare module 'vitest' {
  interface ProvidedContext {
    /** The machine's proxy variables and its CAs, for a test that downloads packages. */
    proxyVariables: NodeJS.ProcessEnv;
  }
}

const PROXY = /^((https?|all|no|grpc|no_grpc)_proxy|NODE_EXTRA_CA_CERTS)$/i;
/** What the product and the tests' clients read. The rest stays, since compilers and version managers need their own. */
const REMOVED = [
  PROXY,
  /^(DSTACK_(?!VECTORS$)|TAPPD_|DCAP_|NV_ATTESTATION_|OTEL_|SPIFFE_|COMPOSE_|DOCKER_(?!COMPOSE$)|ETH_|LISTEN_|WATCHDOG_|LC_|PG)/,
  /^(ADMIN_API_TOKEN|RUST_LOG|NOTIFY_SOCKET|XDG_RUNTIME_DIR|FORCE_COLOR|LANGUAGE|BASH_ENV|CDPATH)$/,
  /^NODE_(OPTIONS|USE_ENV_PROXY|TLS_REJECT_UNAUTHORIZED|NO_WARNINGS|DEBUG)$/,
];

export function setup(project: TestProject): () => void {
  const variables = Object.entries(process.env);
  project.provide('proxyVariables', Object.fromEntries(variables.filter(([name]) => PROXY.test(name))));
  for (const [name] of variables) if (REMOVED.some((pattern) => pattern.test(name))) delete process.env[name];
  process.umask(0o022);

  // The path of a unix socket has at most 107 bytes, and the guides put paths into shell commands.
  const given = realpathSync(tmpdir());
  const folder = mkdtempSync(join(/^[\w/-]{1,16}$/.test(given) ? given : realpathSync('/tmp'), 'ds'));
  // Under root, some tests start programs as another user.
  chmodSync(folder, process.getuid?.() === 0 ? 0o1777 : 0o700);
  writeFileSync(join(folder, '.curlrc'), '');
  Object.assign(process.env, { TMPDIR: folder, CURL_HOME: folder, LANG: 'C.UTF-8', NODE_ENV: 'test' });
  return () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
}
