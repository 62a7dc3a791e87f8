/** Which keys of a service are translated, and what to do about the others. */
import type { YamlValue } from '../yaml-value.js';
import { numberOf, oneOf, requireKnownKeys, unknownKeys } from './known-keys.js';

const words = (text: string): string[] => text.trim().split(/\s+/);

const TRANSLATED = words(`
  image build container_name depends_on profiles ports volumes volumes_from tmpfs devices networks network_mode links mac_address
  command entrypoint working_dir user environment labels healthcheck restart stop_grace_period privileged sysctls ulimits dns dns_search
  deploy scale cpus cpuset cpu_shares cpu_quota cpu_period mem_limit memswap_limit pids_limit oom_score_adj platform init tty stdin_open
  mem_reservation hostname domainname extra_hosts dns_opt cap_add cap_drop security_opt shm_size read_only group_add secrets configs
  logging stop_signal pull_policy`);

/** These change nothing in a container of Docker on cgroups v2 either. */
const WITHOUT_EFFECT = words('expose attach develop annotations mem_swappiness oom_kill_disable');

/** Keys that are accepted with the values that describe every container here. */
const FIXED: Readonly<Record<string, readonly string[]>> = {
  ipc: ['private', 'shareable'],
  pid: [],
  uts: [],
  cgroup: ['private'],
  userns_mode: ['auto'],
  isolation: ['default'],
  runtime: ['runc', 'crun'],
};

export const SERVICE_KEYS: readonly string[] = [...TRANSLATED, ...WITHOUT_EFFECT];

export const SOCKET_ADVICE =
  'This server runs no Docker daemon. Remove it and configure the service without Docker, or run Docker in a system container. ' +
  'Routes replace a proxy such as Traefik: remove its service, and accept the routes that the plan offers, or write "x-incus: {routes: HOST}"';
export const GPU_ADVICE = 'Add a device of type gpu below x-incus.devices, and for NVIDIA set nvidia.runtime=true below x-incus.config';
const HOOK_ADVICE = 'Run it in the entrypoint, or in a service that others wait for with service_completed_successfully';
const HOST_ADVICE = 'Each container has its own namespaces. Remove it, or run the program on the host';

const ADVICE: Readonly<Record<string, string>> = {
  use_api_socket: SOCKET_ADVICE,
  gpus: GPU_ADVICE,
  runtime: GPU_ADVICE,
  pre_start: HOOK_ADVICE,
  post_start: HOOK_ADVICE,
  pre_stop: 'Handle the stop signal in the entrypoint',
  ipc: HOST_ADVICE,
  pid: HOST_ADVICE,
  uts: HOST_ADVICE,
  cgroup: HOST_ADVICE,
  userns_mode: 'Remove it: mounts show the owners that the host has. For the root user of the host, set "privileged"',
  external_links: 'Put both services on an external network, and use "aliases" there',
  blkio_config: 'Set limits.read and limits.write on a disk below x-incus.devices',
  storage_opt: 'Set the size of the root disk below x-incus.devices',
  device_cgroup_rules: 'Name the devices under "devices", or add a device of type usb or unix-hotplug below x-incus.devices',
  pull_refresh_after: 'Use "pull_policy: always"',
};

/** Only Swarm reads these. */
const SWARM = words('mode endpoint_mode labels update_config rollback_config placement');

/** @throws Error that names each key that cannot be honoured */
export function requireSupportedKeys(service: YamlValue): void {
  const fixed = Object.entries(FIXED).flatMap(([key, values]) => (['', ...values].includes(service.get(key).text()) ? [key] : []));
  const problems = [
    ...unknownKeys(service, [...SERVICE_KEYS, ...fixed], ADVICE),
    ...unknownKeys(service.get('deploy'), ['resources', 'restart_policy', 'replicas', ...SWARM]),
  ];
  if (problems.length > 0) throw new Error(problems.join('\n'));
  requireKnownKeys(service.get('x-incus'), ['config', 'devices', 'profiles', 'routes']);
  oneOf(service.get('deploy').get('mode'), ['replicated', 'global']);
}

/** Whether the service has no replica, and so stays stopped. @throws Error for several */
export function isScaledToZero(service: YamlValue): boolean {
  const replicas = [service.get('scale'), service.get('deploy').get('replicas')].find((value) => value.text() !== '');
  if (replicas === undefined) return false;
  if (![0, 1].includes(numberOf(replicas)))
    replicas.fail('a service has one instance. Write further services with "extends", and give them the same network alias');
  return numberOf(replicas) === 0;
}
