import { isIP } from 'node:net';
import {
  anyMapping,
  either,
  fields,
  formed,
  list,
  named,
  nothing,
  numeral,
  oneOf,
  scalar,
  type Shape,
  text,
  wholeNumeral,
} from './shape.ts';
import { isPortMapping, mountOf } from './short-forms.ts';

// The keys and types that Compose 5.5 takes. A test holds this against Compose itself.

const matching = (pattern: RegExp) => (value: string) => pattern.test(value);

const boolean = formed('true or false', matching(/^(true|false|y|yes|on|n|no|off)$/i), 'boolean');
const integer = formed('a whole number', matching(/^[-+]?\d[\d_]*$/), 'number');
const count = formed('a whole number that is not negative', matching(/^\+?\d[\d_]*$/), 'number');
const number = formed('a number', matching(/^[-+]?(\d[\d_]*(\.\d*)?|\.\d+)(e[-+]?\d+)?$/i), 'number');
const isSize = matching(/^(-\d+|(\d[\d_]*(\.\d*)?|\.\d+)(e\d+)? ?([kmgtp](i?b)?|b)?)$/i);
const size = formed('a size such as 512m', isSize, 'number');
const wholeSize = { ...either(size, wholeNumeral), name: size.name };
const duration = formed(
  'a duration such as 30s',
  matching(/^[-+]?(0|((\d+(\.\d*)?|\.\d+)(ns|us|µs|μs|ms|s|m|h|d|w))+)$/),
);
const textOrNumber = either(text, numeral);

const texts = list(text);
const set = list(text, { unique: true });
const textOrList = either(text, texts);
const assignments = either(named(either(scalar, nothing)), texts);
const labels = either(named(either(scalar, nothing)), set);
const options = named(textOrNumber);
const command = either(
  formed('a command whose quotes are closed, with no ( outside them', isSplittable),
  texts,
  nothing,
);
const resources = (item: Shape): Shape => named(item, /^[\w.-]+$/, 'may have only letters, digits, ".", "_" and "-"');

/** Compose splits a command into words as a shell does, and reads no further than an unquoted operator. */
function isSplittable(line: string): boolean {
  const unquoted = line.replaceAll(/\\.|'[^']*'|"(?:\\.|[^"\\])*"/gs, '');
  return !/^[^;&|<>`(]*(['"]|\\$|(?<!\$)\()/.test(unquoted);
}

const hosts = either(
  named(textOrList),
  list(formed('name=address or name:address', matching(/[=:]/)), { unique: true }),
);
const grants = list(
  either(
    text,
    fields({
      'source! target uid gid': text,
      mode: either(formed('an octal number', matching(/^(0o?)?[0-7]+$/)), numeral),
    }),
  ),
);
const ulimits = named(either(integer, fields({ 'soft! hard!': integer })));
const hook = { 'user working_dir': text, privileged: boolean, environment: labels };
const deviceRequest = {
  count: formed('a number or all', matching(/^(all|-?\d+)$/i), 'number'),
  device_ids: set,
  driver: text,
  options: labels,
};

const build = fields({
  'context dockerfile dockerfile_inline network target isolation': text,
  'entitlements cache_from cache_to tags platforms': texts,
  'args labels': assignments,
  additional_contexts: either(named(text), list(formed('name=context', matching(/=/)))),
  ssh: either(labels, list(formed('default or id=path', matching(/^default$|=/)), { unique: true })),
  'no_cache pull privileged': boolean,
  'provenance sbom': either(boolean, text),
  no_cache_filter: either(text, set),
  shm_size: wholeSize,
  extra_hosts: hosts,
  secrets: grants,
  ulimits,
});

const rollout = fields({
  parallelism: count,
  'delay monitor': duration,
  failure_action: text,
  max_failure_ratio: number,
  order: oneOf('start-first', 'stop-first'),
});

const memory = formed('a size in quotes or with a unit, such as 512m', isSize);

const deploy = fields({
  'mode endpoint_mode': text,
  replicas: count,
  labels: assignments,
  'rollback_config update_config': rollout,
  resources: fields({
    limits: fields({ cpus: number, memory, pids: integer }),
    reservations: fields({
      cpus: number,
      memory,
      generic_resources: list(fields({ discrete_resource_spec: fields({ kind: text, value: number }) })),
      devices: list(fields({ 'capabilities!': set, ...deviceRequest })),
    }),
  }),
  restart_policy: fields({ condition: text, 'delay window': duration, max_attempts: count }),
  placement: fields({
    constraints: texts,
    preferences: list(fields({ spread: text })),
    max_replicas_per_node: count,
  }),
});

const watch = fields({
  'path! target': text,
  'action!': oneOf('rebuild', 'sync', 'restart', 'sync+restart', 'sync+exec'),
  'ignore include': either(text, set),
  exec: fields({ 'command!': command, ...hook }),
  initial_sync: boolean,
});

const mount = either(
  formed('a mount such as data:/data or /source:/target:ro', (entry) => mountOf(entry) !== null),
  fields({
    'type!': oneOf('bind', 'volume', 'tmpfs', 'cluster', 'npipe', 'image'),
    'source target! consistency': text,
    read_only: boolean,
    bind: fields({
      propagation: text,
      create_host_path: boolean,
      recursive: oneOf('enabled', 'disabled', 'writable', 'readonly'),
      selinux: oneOf('z', 'Z'),
    }),
    volume: fields({ labels, nocopy: boolean, subpath: text }),
    tmpfs: fields({ size, mode: textOrNumber }),
    image: fields({ subpath: text }),
  }),
);

const port = either(
  formed('a port mapping such as 8080:80', isPortMapping, 'number'),
  fields({
    'name mode protocol app_protocol': text,
    host_ip: formed('an IP address', (address) => isIP(address) !== 0),
    'target!': count,
    published: either(text, wholeNumeral),
  }),
);

const attachment = fields({
  'aliases link_local_ips': texts,
  'interface_name ipv4_address ipv6_address mac_address': text,
  driver_opts: options,
  'priority gw_priority': numeral,
});

const dependency = fields({
  'condition!': oneOf('service_started', 'service_healthy', 'service_completed_successfully'),
  'restart required': boolean,
});

export const serviceShape = fields({
  'image hostname domainname user working_dir restart runtime platform isolation stop_signal': text,
  'network_mode ipc uts userns_mode cgroup_parent cpuset mac_address pull_refresh_after': text,
  'attach init oom_kill_disable privileged read_only stdin_open tty use_api_socket': boolean,
  'cpu_shares cpu_quota cpu_period cpu_rt_period cpu_rt_runtime pids_limit': either(integer, numeral),
  'cpu_count scale': count,
  'cpus cpu_percent': number,
  'mem_limit memswap_limit shm_size': size,
  'mem_reservation mem_swappiness': wholeSize,
  'annotations environment labels sysctls': assignments,
  'cap_add cap_drop dns_opt links profiles': texts,
  'device_cgroup_rules external_links security_opt volumes_from': set,
  'dns dns_search tmpfs label_file': textOrList,
  'command entrypoint': command,
  'configs secrets': grants,
  'post_start pre_stop': list(fields({ 'command!': command, ...hook })),
  pre_start: list(fields({ command, image: text, per_replica: boolean, ...hook })),
  blkio_config: fields({
    'device_read_bps device_read_iops device_write_bps device_write_iops': list(
      fields({ path: text, rate: wholeSize }),
    ),
    weight: count,
    weight_device: list(fields({ path: text, weight: count })),
  }),
  build: either(text, build),
  cgroup: oneOf('host', 'private'),
  container_name: formed('a name of at least two letters or digits', matching(/[a-z\d][\w.-]/i)),
  credential_spec: fields({ 'config file registry': text }),
  depends_on: either(set, resources(dependency)),
  deploy: either(deploy, nothing),
  develop: either(fields({ watch: list(watch) }), nothing),
  devices: list(
    either(
      formed('source:target:permissions', (entry) => entry.split(':').length <= 3),
      fields({ 'source! target! permissions': text }),
    ),
  ),
  env_file: either(text, list(either(text, fields({ 'path! format': text, required: boolean })))),
  expose: list(textOrNumber),
  extends: either(text, fields({ 'service!': text, file: either(text, nothing) })),
  extra_hosts: hosts,
  gpus: either(oneOf('all'), list(fields({ capabilities: set, ...deviceRequest }, { isOpen: true }))),
  group_add: list(textOrNumber, { unique: true }),
  healthcheck: fields({
    test: textOrList,
    'interval timeout start_period start_interval': duration,
    retries: either(count, numeral),
    disable: boolean,
  }),
  logging: fields({ driver: text, options: named(either(textOrNumber, nothing)) }),
  models: either(set, named(either(fields({ 'endpoint_var model_var': text }), nothing))),
  networks: either(set, resources(either(attachment, nothing))),
  oom_score_adj: formed('a number from -1000 to 1000', matching(/^[-+]?(1000|\d{1,3})$/), 'number'),
  pid: either(text, nothing),
  ports: list(port),
  provider: fields({ 'type!': text, options: named(either(scalar, list(scalar))) }),
  pull_policy: formed(
    'always, never, missing, build, daily, weekly or every_<duration>',
    matching(/^(always|never|build|if_not_present|missing|refresh|daily|weekly|every_(\d+[wdhms])+)$/),
  ),
  stop_grace_period: duration,
  storage_opt: anyMapping,
  ulimits,
  volumes: list(mount),
});

const resource = {
  name: text,
  external: either(boolean, fields({ name: text }, { isOpen: true })),
  labels: assignments,
};
const driver = { driver: text, driver_opts: options };
const subnet = fields({ 'subnet ip_range gateway': text, aux_addresses: named(text) });

const network = fields({
  ...resource,
  ...driver,
  'internal attachable enable_ipv4 enable_ipv6': boolean,
  ipam: fields({ driver: text, config: list(subnet), options: named(text) }),
});

const inclusion = fields(
  { 'path env_file': either(textOrList, nothing), project_directory: either(textOrNumber, nothing) },
  { isOpen: true },
);

export const documentShape = fields({
  'version name': text,
  include: either(list(either(text, inclusion, nothing)), nothing),
  // Their keys are checked once `extends` is resolved, since a service may inherit a key that it must have.
  services: resources(anyMapping),
  networks: named(either(network, nothing)),
  volumes: resources(either(fields({ ...resource, ...driver }), nothing)),
  secrets: resources(fields({ ...resource, ...driver, 'file environment template_driver': text })),
  configs: resources(fields({ ...resource, 'file environment content template_driver': text })),
  models: named(fields({ 'name model!': text, context_size: wholeNumeral, runtime_flags: texts })),
});
