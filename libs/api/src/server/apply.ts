/** `POST /1.0/x-apply` makes objects as files describe them, and `POST /1.0/x-plans/apply` says how. See `docs/instances/apply.md`. */
import type { InstanceSource } from '../instances/instance.js';
import type { NetworkAclRule } from '../networks/network-acl.js';
import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import type { StackSource } from './stack-source.js';
import type { Remedy } from '@incus/base/remedy.js';

export const APPLY_EXTENSION = 'x_apply';
export const APPLY_OBJECTS_MAX = 5000;

/** Keys that applying sets on what it creates. `shared` lists the other sets that describe the object too. */
export const APPLY_KEYS = { set: 'user.apply.set', shared: 'user.apply.shared', image: 'user.apply.image' } as const;

/** An object may use only objects of its own kind and of those before it. */
export const APPLY_KINDS = ['pool', 'project', 'address-set', 'acl', 'zone', 'network', 'volume', 'profile', 'instance'] as const;
export type ApplyKind = (typeof APPLY_KINDS)[number];

export const isApplyKind = (text: string): text is ApplyKind => APPLY_KINDS.some((kind) => kind === text);

/** Names one object. */
export interface ApplyName {
  readonly kind: ApplyKind;
  readonly name: string;
  /** Empty: that of the request. Pools and projects have none. */
  readonly project: string;
  /** Of a volume. */
  readonly pool: string;
  /** The member of a volume or an instance. Empty: any. */
  readonly location: string;
}

export const APPLY_CONDITIONS = ['started', 'healthy', 'completed'] as const;
export type ApplyCondition = (typeof APPLY_CONDITIONS)[number];

/** An object as it should be. Null leaves a field as it is, or to its default. */
export interface ApplyObject extends ApplyName {
  readonly description: string | null;
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
  readonly profiles: readonly string[] | null;
  readonly type: string;
  readonly driver: string;
  readonly content_type: string;
  readonly architecture: string;
  readonly ephemeral: boolean;
  readonly ingress: readonly NetworkAclRule[];
  readonly egress: readonly NetworkAclRule[];
  readonly addresses: readonly string[];
  /** The member-specific keys of a pool or network, by member. */
  readonly member_config: DevicesMap;
  /** The image as the file names it, and where the server gets it. */
  readonly image: string;
  readonly source: InstanceSource | null;
  /** `always` asks the registry for a newer image of that name, `never` only takes one that the server has. */
  readonly pull: '' | 'always' | 'never';
  /** `running`, `stopped`, empty, or `once`: it starts when it is created or changed, and its command ends by itself. */
  readonly state: string;
  /** Instances of the same project that run, and are healthy, before this one starts. */
  readonly depends_on: readonly string[];
  /** What to wait for instead, by the name of such an instance. */
  readonly waits_for: Readonly<Record<string, ApplyCondition>>;
  /** Those of `depends_on` whose restart by a change restarts this one too. */
  readonly restarts_with: readonly string[];
  /** A change that needs a restart restarts the instance. */
  readonly restart: boolean;
  /** An object of this name that the set did not create is an error. */
  readonly exclusive: boolean;
}

export type ApplyField = Exclude<keyof ApplyObject, 'kind' | 'name'>;

const COMMON = ['description', 'config', 'exclusive'] as const;

export const APPLY_FIELDS: Readonly<Record<ApplyKind, readonly ApplyField[]>> = {
  pool: [...COMMON, 'driver', 'member_config'],
  project: COMMON,
  'address-set': [...COMMON, 'project', 'addresses'],
  acl: [...COMMON, 'project', 'ingress', 'egress'],
  zone: [...COMMON, 'project'],
  network: [...COMMON, 'project', 'type', 'member_config'],
  volume: [...COMMON, 'project', 'pool', 'content_type', 'location'],
  profile: [...COMMON, 'project', 'devices'],
  instance: [
    ...COMMON,
    ...(['project', 'devices', 'profiles', 'type', 'architecture', 'ephemeral', 'location'] as const),
    ...(['image', 'source', 'pull', 'state', 'depends_on', 'waits_for', 'restarts_with', 'restart'] as const),
  ],
};

/** An object that says nothing but its name. */
export const bareObject = (kind: ApplyKind, name: string): ApplyObject => ({
  ...{ kind, name, project: '', pool: '', location: '', description: null, config: {}, devices: {}, profiles: null },
  ...{ type: '', driver: '', content_type: '', architecture: '', ephemeral: false, ingress: [], egress: [], addresses: [] },
  ...{ member_config: {}, image: '', source: null, state: '', depends_on: [], restart: false, exclusive: false },
  ...{ pull: '', waits_for: {}, restarts_with: [] },
});

export interface ApplyPost {
  /** Names what these objects are applied as, within the project of the request. */
  readonly set: string;
  /** Also deletes what the set has created and no longer has. */
  readonly prune: boolean;
  /** The client takes the plan's steps of `prepare`, so instances can be deleted after the other changes instead of before them. */
  readonly prepares?: boolean;
  /** Keys and devices that the set has not written stay. Otherwise what an object lacks is removed. */
  readonly merge?: boolean;
  /** The client will let the server run the plan, also without `merge`. */
  readonly merge_is_default?: boolean;
  /** The instances that get a fresh root disk from their present image, also if they are unchanged. Extension `x_apply_updates`. */
  readonly recreate?: readonly string[];
  /** Dependencies that are not among `objects` need not exist, and nothing waits for them. */
  readonly no_deps?: boolean;
  /** A failed update stays as it is. A stack still gets its rollback point. */
  readonly no_rollback?: boolean;
  /** Seconds that each instance has to become healthy or to complete. Failed health checks do not end that wait. 0: no limit, and they do. */
  readonly wait_timeout?: number;
  readonly objects: readonly ApplyObject[];
}

/** `POST /1.0/x-apply`. The server plans again when it has the lock of the set. */
export interface ApplyRunPost extends Omit<ApplyPost, 'prepares'> {
  /** The objects whose data it may delete, each as {@link applyTitle} names it. */
  readonly discard: readonly string[];
  /** The files of a stack, which the server stores as a revision. It needs the extension `x_stack_sources`. */
  readonly source?: StackSource | null;
  /** Deletes the files of all revisions. */
  readonly delete_sources?: boolean;
  /** The run fails unless this is still the newest revision. 0: any. */
  readonly revision?: number;
  /** The instances that the client has stopped for this run, which a rollback starts. It needs the extension `x_stack_data`. */
  readonly stopped?: readonly string[];
}

/** The metadata of its operation, once that has ended. */
export interface ApplyOutcome {
  readonly made?: readonly (ApplyName & Pick<ApplyChange, 'action'>)[];
  readonly notes?: readonly string[];
}

/** One request, or a few. Every `url` is complete, with project and target. */
export type ApplyStep =
  /** Sends a request, and waits for its operation if it has one. */
  | { readonly type: 'send'; readonly method: 'POST' | 'DELETE'; readonly url: string; readonly body?: unknown }
  /** Reads the object, sets `config` (an empty value removes its key), replaces `fields`, and writes it back. */
  | { readonly type: 'edit'; readonly url: string; readonly config: ConfigMap; readonly fields: Readonly<Record<string, unknown>> }
  /** Starts an instance, unless it runs. `url` is that of the state, as in the next two. */
  | { readonly type: 'start'; readonly url: string }
  /** Shuts it down, and kills it after `seconds`. */
  | { readonly type: 'stop'; readonly url: string; readonly seconds: number }
  /** Waits until it has run for `seconds`, and is healthy if it has a health check. With `may_end`, its command may end with status 0. */
  | { readonly type: 'wait'; readonly url: string; readonly seconds: number; readonly may_end?: true }
  /** Waits until its command has ended, which must be with status 0. */
  | { readonly type: 'complete'; readonly url: string };

export interface ApplyDifference {
  /** Such as `config.limits.cpu`, `devices.eth0.network` or `state`. */
  readonly field: string;
  /** Empty: not set. */
  readonly from: string;
  readonly to: string;
}

export interface ApplyChange extends ApplyName {
  readonly action: 'create' | 'update' | 'delete';
  readonly differences: readonly ApplyDifference[];
  /** Changed keys that a running instance gets only when it starts again. */
  readonly needs_restart: readonly string[];
  /** Whether the steps restart it. */
  readonly restarts: boolean;
  readonly deletes_data: boolean;
  /** The instance gets a fresh root disk from the image that it already has. */
  readonly fresh_root?: boolean;
  readonly steps: readonly ApplyStep[];
  /** What to do when a step after the first one fails. */
  readonly undo: readonly ApplyStep[];
}

export interface ApplyMessage extends ApplyName, Remedy {
  readonly message: string;
}

export interface PlannedRoute {
  readonly url: string;
  readonly project: string;
  readonly instance: string;
  /** Absent: the port that the image exposes, which a plan may not know yet. */
  readonly port?: number;
  /** Afterwards it takes every visitor without a password, and it has not before. */
  readonly becomes_public?: boolean;
}

export interface ApplyPlan {
  /**
   * Steps to take before the changes, also if there are none. They record which sets describe an object, and stop the instances that are
   * deleted later. If a change fails, the client starts those again. Absent if there are no such steps.
   */
  readonly prepare?: readonly ApplyStep[];
  /** In the order to carry them out. They have no steps if there are errors. */
  readonly changes: readonly ApplyChange[];
  readonly unchanged: number;
  readonly errors: readonly ApplyMessage[];
  readonly notes: readonly ApplyMessage[];
  /** Those that the instances have afterwards. Absent without any. */
  readonly routes?: readonly PlannedRoute[];
  /** The ports of the host that are published afterwards and not before, such as `8080/tcp`. Absent without any. */
  readonly new_ports?: readonly string[];
  /** There are routes, but the proxy is off. */
  readonly proxy_off?: boolean;
}

/** For people: `instance web`, `volume fast/data in project shop`. */
export const applyTitle = ({ kind, name, project, pool }: ApplyName): string =>
  `${kind} ${pool === '' ? '' : `${pool}/`}${name}${project === '' || project === 'default' ? '' : ` in project ${project}`}`;

/** The link of the object that a mark in {@link APPLY_KEYS} describes. */
export const urlOfMark = (mark = ''): string => mark.slice(mark.lastIndexOf(' ') + 1);
