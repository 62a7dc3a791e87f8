/** `/1.0/x-stacks`: the services, volumes and networks of one Compose file. See `docs/instances/stacks.md`. */

import type { Instance } from '../instances/instance.js';
import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import type { StackRevision } from './stack-source.js';
import type { StackData } from './stack-data.js';
import type { InstanceEnd } from '../instances/instance-end.js';
import { isFalse, isTrue } from '../values/go-text.js';

export const STACKS_EXTENSION = 'x_stacks';
export const STACK_COMMANDS_EXTENSION = 'x_stack_commands';
/** The key of a service with the fingerprint of a newer image that `pull` has got. A rebuild removes it. */
export const PULLED_KEY = 'image.x_pulled';

/** The names of the snapshots that an update takes for its rollback begin with it. */
export const UPDATE_SNAPSHOT = 'before-update';
/** A stack is the set of this prefix and its name. */
export const STACK_SET_PREFIX = 'compose.';
/** The key of an instance that names its service. */
export const SERVICE_KEY = 'user.compose.service';
/** Whether a change gives the service a fresh root disk. The server sets it on new services. */
export const RECREATE_KEY = 'user.compose.recreate';
/** Seconds that a service has to stop, where `boot.host_shutdown_timeout` is forbidden. It delays no shutdown of the host. */
export const GRACE_KEY = 'user.compose.stop_grace_period';
/** Marks the services of a stack whose layout has `shared_network`. */
export const SHARED_NETWORK_KEY = 'user.compose.shared_network';
/** The names of the routes that a service has because the user has accepted them for its labels or published ports. */
export const ACCEPTED_ROUTES_KEY = 'user.compose.accepted_routes';
/** The name that Docker would give a network, by which other files name it as external. */
export const NETWORK_NAME_KEY = 'user.compose.network';

export interface StackService {
  readonly name: string;
  readonly instance: string;
  readonly image: string;
  /** That of the instance; `Completed`, `Failed` or `Restarting` once its command has ended; `Waiting` for a host path; `Unknown` on a silent member. */
  readonly status: string;
  /** What keeps it from working, and the next step. */
  readonly problem?: string;
  /** Empty without a health check. */
  readonly health: string;
  readonly location: string;
  /** Such as `tcp:0.0.0.0:8080 -> 80`. */
  readonly ports: readonly string[];
  /** Of its routes. Absent without any. */
  readonly urls?: readonly string[];
  /** Why it last stopped. Of a running service, only if it was restarted automatically then. */
  readonly last_end?: InstanceEnd;
}

/** The state before an update. */
export interface StackCheckpoint {
  /** The snapshot of the volumes, and of the services that the update changed. */
  readonly snapshot: string;
  readonly created_at: string;
  /** The instances that the update has added, which a rollback deletes. */
  readonly added: readonly string[];
}

export interface Stack {
  /** 0 for a stack of an earlier release, until it is applied again. */
  readonly id: number;
  readonly name: string;
  readonly project: string;
  /** `Interrupted`: an update, a rollback or a move has not ended. `Down`: only volumes or stored files are left. */
  readonly status: 'Running' | 'Degraded' | 'Stopped' | 'Down' | 'Changing' | 'Interrupted';
  /** In the order in which they start. */
  readonly services: readonly StackService[];
  /** Each as `POOL/NAME`. */
  readonly volumes: readonly string[];
  readonly networks: readonly string[];
  /** What `rollback` returns to. */
  readonly checkpoint: StackCheckpoint | null;
  /** Its services have routes, but the proxy is off. */
  readonly proxy_off?: boolean;
  /** The keys that its services have from it. Extension `x_stack_policy`. */
  readonly config?: ConfigMap;
  /** Of its files, the newest first. */
  readonly revisions?: readonly StackRevision[];
}

export const STACK_ACTIONS = ['start', 'stop', 'restart', 'pull', 'update', 'rollback', 'move'] as const;

/** `POST /1.0/x-stacks/NAME`. `DELETE` takes the stack down, and with `volumes=true` deletes its volumes and files too. */
export interface StackPost {
  readonly action: (typeof STACK_ACTIONS)[number];
  /** The cluster member, for `move`. */
  readonly member?: string;
  /** The action fails if the name is that of a different stack by now. 0: any. `DELETE` takes it as `stack-id`. */
  readonly id?: number;
  /** `rollback` fails unless this is the snapshot of the checkpoint. Empty: the checkpoint at the time of the request. */
  readonly snapshot?: string;
  /** `rollback` also rewinds the policy keys of the services, such as their egress lists. Extension `x_policy_rewind`. */
  readonly rewind_policy?: boolean;
  /** Empty: all. Not for `rollback` and `move`. Extension `x_stack_commands`, as `restart`, `pull` and the fields below. */
  readonly services?: readonly string[];
  /** For `update`, as in `/1.0/x-apply`. */
  readonly no_rollback?: boolean;
  readonly wait_timeout?: number;
}

/** `GET /1.0/x-stack-layouts/NAME`: how the file of a stack is translated. */
export interface StackLayout {
  /** Instances are named `STACK-SERVICE`, on networks of the stack. Otherwise they are named as their services, on that of the default profile. */
  readonly own_networks: boolean;
  /** Why not, and the way out. */
  readonly reason: string;
  /** The services that exist without `oci.init`, and keep their init and terminal. Absent if the server lacks that key. */
  readonly earlier_services?: readonly string[];
  /** Release 0.5.0 has stored `apply.keep_init`, and its upgrade is not finalized: `init`, `tty` and `stdin_open` are true unless the file says otherwise. */
  readonly keeps_init?: boolean;
  /** The stack has services or volumes. */
  readonly exists?: boolean;
  /** With the extension `x_stack_data`. */
  readonly data?: StackData;
  /** Without `own_networks`: a service whose name is taken becomes `STACK-SERVICE`, and is found through `oci.dns.names`. */
  readonly shared_network?: SharedNetwork | undefined;
  /** The server keeps the services together, so they need neither `placement.*` nor `cluster.evacuate`. */
  readonly places_services?: boolean;
  /** Absent unless all members support routes. */
  readonly routes?: readonly ServiceRoutes[];
  /** All members support the options of routes. */
  readonly route_options?: boolean;
  /** Where the proxy for routes listens, so that no service can publish a port there. Absent while it is off. */
  readonly proxy?: ProxyPorts;
}

export interface ProxyPorts {
  readonly http_port: number;
  readonly https_port: number;
  readonly addresses: readonly string[];
}

/** The names of the routes that a service has, or had when its stack went down, besides those of `x-incus`. */
export interface ServiceRoutes {
  readonly service: string;
  readonly accepted: readonly string[];
  readonly manual: readonly string[];
}

export interface SharedNetwork {
  /** Those that the stack has, by their services. */
  readonly instances: ConfigMap;
  /** The instances of all stacks of the project. */
  readonly taken: readonly string[];
}

/** At most 15 characters, since it names an interface. Projects that share their networks get different names. */
export function stackNetworkName(project: string, stack: string, network: string): string {
  // FNV-1a, which a browser can compute too.
  let hash = 0xcbf29ce484222325n;
  for (const character of JSON.stringify([project, stack, network]))
    hash = BigInt.asUintN(64, (hash ^ BigInt(character.codePointAt(0) ?? 0)) * 0x100000001b3n);
  const start = stack.toLowerCase().replace(/[^a-z0-9]/g, '');
  return `${/^[a-z]/.test(start) ? start.slice(0, 6) : 'stack'}-${hash.toString(36).padStart(8, '0').slice(-8)}`;
}

/** Every member has these, and no service keeps data in them. */
const SYSTEM_PATH = /^\/(etc\/(localtime|timezone)|usr\/share\/zoneinfo(\/.*)?|(usr\/)?lib\/modules)$/;
const HOST_DEVICE = /^(unix-.*|gpu|usb|pci|infiniband)$/;

export const isHostDataDisk = ({ type, pool, source = '' }: ConfigMap): boolean =>
  type === 'disk' && !pool && source.startsWith('/') && !SYSTEM_PATH.test(source);

/** Its data is in no storage pool, so no copy of the instance has it. */
export const isOutsideData = (disk: ConfigMap): boolean => isHostDataDisk(disk) || /^ceph(fs)?:/.test(disk['source'] ?? '');

/** The names of the disks through which a fork would write to the data of its parent. */
export const uncopiedDisks = (devices: DevicesMap): string[] =>
  Object.entries(devices).flatMap(([name, disk]) =>
    isOutsideData(disk) && !isTrue(disk['readonly']) && !isFalse(disk['attached']) ? [name] : [],
  );

export const hostPathsOf = (devices: DevicesMap): string[] =>
  Object.values(devices)
    .filter(isHostDataDisk)
    .map(({ source = '' }) => source);

/** The host path or the name of the host device that keeps a service on its member. */
export const pinOf = (devices: DevicesMap): string | undefined =>
  hostPathsOf(devices)[0] ?? Object.keys(devices).find((name) => HOST_DEVICE.test(devices[name]?.['type'] ?? ''));

/** The service through which a stack is backed up: one with a schedule, if there is one, so that its `backups.keep` applies. */
export function backupServiceOf(services: readonly Instance[]): Instance | undefined {
  const whole = services.filter(({ expanded_config: config }) => config?.['backups.volumes'] === 'stack');
  const ruled = whole.filter(({ expanded_config: config }) => config?.['backups.repository']);
  return ruled.find(({ config }) => config['backups.repository']) ?? ruled[0] ?? whole[0];
}

/** `POST /1.0/x-stacks` creates a stack from a backup, with its services stopped. An operation. Extension `x_stack_backups`. */
export interface StacksPost {
  repository: string;
  /** The ID of the backup of one of its services. */
  backup: string;
  /** For the root disks, and for the volumes whose pool is gone. Empty: as in the backup. */
  pool: string;
}
