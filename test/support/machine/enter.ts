export type Account = 'root' | 'user';

export const USER = { id: 1000, home: '/home/user' } as const;

/** The arguments with which `nsenter` runs a command in the machine whose systemd is `pid`, as after a login. */
export function entering(pid: number, account: Account, command: readonly string[]): string[] {
  const home = account === 'root' ? '/root' : USER.home;
  const namespaces = ['--target', String(pid), '--mount', '--pid', '--net', '--ipc', '--uts'];
  const identity = ['setpriv', `--reuid=${account}`, `--regid=${account}`, '--init-groups'];
  const variables = [
    `HOME=${home}`,
    `USER=${account}`,
    'LANG=C.UTF-8',
    'PATH=/usr/local/bin:/usr/bin:/usr/sbin',
    `NODE_COMPILE_CACHE=/tmp/compile-cache-${account}`,
  ];
  return [...namespaces, ...identity, 'env', '-i', `--chdir=${home}`, ...variables, ...command];
}
