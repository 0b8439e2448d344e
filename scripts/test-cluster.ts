// `npm test -- cluster`: runs the KMS's chart and examples/cluster on a node in private namespaces. Needs root and Debian.
// `npm test -- balancer` (--no-node): replicas behind HAProxy, and the chart as helm renders it.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { Duplex } from 'node:stream';
import { parseArgs } from 'node:util';

const { values } = parseArgs({ options: { 'no-node': { type: 'boolean' } } });
process.chdir(dirname(import.meta.dirname));
const work = resolve('build/cluster');
const folders = [join(work, 'helm/bin'), join(work, 'kubernetes/bin'), process.env['PATH'], '/usr/sbin'];
const PATH = (process.env['PATH'] = folders.join(':'));
const VITEST = ['node_modules/vitest/vitest.mjs', 'run', '--mode', 'cluster'];

function fail(problem: string): never {
  console.error(problem);
  process.exit(1);
}

function run(program: string, ...args: string[]): void {
  const { status, error } = spawnSync(program, args, { stdio: 'inherit' });
  if (status !== 0) fail(`${program} failed: ${error?.message ?? `status ${status}`}`);
}

const has = (program: string): boolean => PATH.split(':').some((folder) => existsSync(resolve(folder, program)));

/** @param packages Debian's package for each program */
function need(packages: Readonly<Record<string, string>>): void {
  const missing = Object.entries(packages).flatMap(([program, name]) => (has(program) ? [] : [name]));
  if (missing.length > 0) fail(`install these packages first: ${missing.join(' ')}`);
}

function fromCondaForge(name: string, programs: readonly string[], packages: readonly string[]): void {
  if (programs.every(has)) return;
  if (!has('micromamba')) fail(`install ${programs.join(', ')}, or micromamba to get them from conda-forge`);
  run('micromamba', 'create', '-qy', '-p', join(work, name), '-c', 'conda-forge', ...packages);
}

async function besideNode(...command: string[]): Promise<void> {
  // Only a process outside a user namespace can map more than one user into it, so the shell waits for that.
  const enter = 'echo >&3 && read _ <&3 && exec unshare -nmpfiu --kill-child --mount-proc "$@" 3>&-';
  const node = ['bash', 'test/support/cluster/node.sh', work, ...command];
  const child = spawn('unshare', ['--user', 'sh', '-c', enter, 'sh', ...node], {
    stdio: ['ignore', 'inherit', 'inherit', 'pipe'],
    env: { PATH },
  });
  child.once('exit', (status) => {
    if (status !== 0) fail(`the cluster test failed; logs of the node and the pods are in ${work}`);
  });
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill('SIGKILL'));
  const shell = child.stdio[3] as Duplex;
  await once(shell, 'data');
  for (const map of ['uid_map', 'gid_map']) writeFileSync(`/proc/${child.pid}/${map}`, '0 0 65536');
  shell.end('\n');
}

function prepareClients(): void {
  if (!has('go')) fail('install Go 1.27 first');
  mkdirSync(work, { recursive: true });
  fromCondaForge('helm', ['helm'], ['kubernetes-helm=4.2.0']);
  run('go', '-C', 'test/support/cluster/grpc-load', 'vet');
  run('go', '-C', 'test/support/cluster/grpc-load', 'build', '-buildvcs=false', '-o', join(work, 'grpc-load'));
}

if (values['no-node'] === true) {
  need({ haproxy: 'haproxy', curl: 'curl' });
  prepareClients();
  run(process.execPath, ...VITEST, 'balancer.test', 'chart.test');
} else {
  if (process.getuid?.() !== 0) fail('the cluster test needs root, to map users into its namespace');
  need({
    buildah: 'buildah',
    containerd: 'containerd',
    runc: 'runc',
    ip: 'iproute2',
    openssl: 'openssl',
    prometheus: 'prometheus',
    '/usr/lib/cni/bridge': 'containernetworking-plugins',
    '/var/lib/dpkg/info/busybox-static.list': 'busybox-static',
  });
  prepareClients();
  fromCondaForge(
    'kubernetes',
    ['etcd', 'kube-apiserver', 'kube-controller-manager', 'kube-scheduler', 'kubelet', 'kubectl'],
    ['etcd', 'kubernetes-server=1.34.3', 'kubernetes-client=1.34.3'],
  );
  run('env', '-C', work, resolve('examples/cluster/build.sh'));
  // Not --lean: the pods need the simulator, and those of the example the agent.
  run(process.execPath, 'scripts/container.mjs', join(work, 'kms.tar'));
  await besideNode(process.execPath, ...VITEST, 'kubernetes.test');
}
