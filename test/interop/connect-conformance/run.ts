// `npm test -- connect-conformance`: the official Connect conformance suite against our listeners. Arguments go to its runner.
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';

const cwd = import.meta.dirname;
const root = join(cwd, '../../..');
const env = { ...process.env, GOWORK: 'off' };

const module = execFileSync('go', ['mod', 'download', '-json', 'connectrpc.com/conformance'], { cwd, env });
const template = {
  version: 'v2',
  plugins: [{ local: 'protoc-gen-es', out: 'build/connect-conformance', opt: ['import_extension=js'] }],
};
const protos = join((JSON.parse(String(module)) as { Dir: string }).Dir, 'proto');
execFileSync('buf', ['generate', protos, '--template', JSON.stringify(template)], { cwd: root });

// One server at a time: each has only seconds to start.
const options = ['--mode', 'server', '--conf', 'features.yaml', '--max-servers', '1', ...process.argv.slice(2)];
const args = ['tool', 'connectconformance', ...options, '--', process.execPath, 'server.ts'];
process.exitCode = spawnSync('go', args, { cwd, env, stdio: 'inherit' }).status ?? 1;
