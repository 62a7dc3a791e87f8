/**
 * Every default that a release has changed. A new server has the new value, and an upgraded one keeps the value of the release that it
 * comes from. The upgrade, the manual and doctor read this table. See `docs/decisions/0130-changed-defaults.md`.
 */
import type { ConfigMap } from '../values/config-map.js';
import type { ServerConfigKeyName } from './server-config-keys.js';

export interface ChangedDefault {
  readonly key: ServerConfigKeyName;
  /** The schema of the release that changed it. */
  readonly since: number;
  /** The value with which a server behaves as before that release. */
  readonly former: string;
  /** What a server does once the key is unset. */
  readonly now: string;
}

/** Entries up to a released schema must stay as they are, because its step is made from them. */
export const CHANGED_DEFAULTS: readonly ChangedDefault[] = [
  { key: 'apply.exact', since: 24, former: 'true', now: '`incus apply` keeps the keys and devices that it has not written' },
  { key: 'apply.plain_names', since: 24, former: 'true', now: 'A new stack has networks of its own, and instances named `STACK-SERVICE`' },
  {
    key: 'apply.down_deletes_files',
    since: 25,
    former: 'true',
    now: 'After `incus stack down`, a stack without volumes stays listed as `DOWN`, with its stored files',
  },
  {
    key: 'apply.keep_init',
    since: 25,
    former: 'true',
    now: 'A new service is process 1 and has no terminal, unless it has `init` or `tty`',
  },
  {
    key: 'apply.keep_roots',
    since: 25,
    former: 'true',
    now: 'A new service gets a fresh root disk when a change restarts it. Without snapshots, that apply needs `--yes`',
  },
  { key: 'cluster.cold_start_wait', since: 25, former: '0', now: 'After a lost quorum, healing waits ten minutes for a missing member' },
  {
    key: 'instances.import.force',
    since: 25,
    former: 'true',
    now: '`incus import` refuses a guest that would not boot, be unreachable or lack data',
  },
  {
    key: 'instances.keep_host_paths',
    since: 25,
    former: 'true',
    now: 'A rollback and a restore in place also rewind included host paths, such as `./data`',
  },
  {
    key: 'notifications.always_resolved',
    since: 25,
    former: 'true',
    now: 'A finding that ends without a repair is sent with the state `closed`',
  },
  {
    key: 'apply.rewind_all',
    since: 26,
    former: 'true',
    now: 'The automatic rollback of a stack keeps the data of unchanged services, except after a migration',
  },
  {
    key: 'apply.separate_services',
    since: 26,
    former: 'true',
    now: 'A replicated service that ran starts with its server despite `boot.autostart=false`, one service does not move away from its stack, and its operator cannot change the protection of the others',
  },
  {
    key: 'apply.share_routes',
    since: 26,
    former: 'true',
    now: '`incus apply` refuses a new route that an instance outside the stack has, unless it has the option `shared`',
  },
  { key: 'audit.max_records', since: 26, former: '0', now: 'The audit log keeps at most a million records' },
  {
    key: 'instances.disk.any_options',
    since: 26,
    former: 'true',
    now: 'A new disk is refused if an option in its `raw.mount.options` cannot be applied',
  },
  { key: 'cluster.healing_stalled_pools', since: 26, former: 'false', now: 'Healing fails over the instances of a pool that has stalled' },
  {
    key: 'health.basic_status',
    since: 26,
    former: 'true',
    now: 'Errors of doctor, differences of verify, failed routes, interrupted stacks and incomplete backups make the status of health a warning',
  },
  {
    key: 'ingress.private_visitors',
    since: 26,
    former: 'false',
    now: 'A route with a private name, such as `nas.lan`, refuses visitors with public addresses',
  },
  { key: 'instances.disk.later_mounts', since: 26, former: 'true', now: 'A disk does not show what the host mounts below it later' },
];

/** The values with which a server behaves as the release with that schema did. */
export const formerDefaults = (schema: number): ConfigMap =>
  Object.fromEntries(CHANGED_DEFAULTS.filter(({ since }) => since > schema).map(({ key, former }) => [key, former]));
