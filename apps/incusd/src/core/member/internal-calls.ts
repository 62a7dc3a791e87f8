import { z } from 'zod';
import type { RouteLogEntry } from '@incus/api/ingress/route.js';
import type { TrialResult } from '@incus/drivers/haproxy/ingress/route-trial.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { StatusCode } from '@incus/api/values/envelope.js';
import { configMap, devicesMap, integer, text } from '@incus/api/values/go-json.schema.js';
import type { InstanceHealth, InstanceState } from '@incus/api/instances/instance-state.js';
import type { InstanceGlance } from '@incus/api/instances/instance-summary.js';
import { USAGE_RANGES, type UsageHistory } from '@incus/api/host/usage.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { Standing } from '@incus/drivers/host/sockets/socket-users.js';
import type { HostCpu, RunningCpu } from '@incus/drivers/instance/capabilities/cpu-features.js';
import type { Receipt } from '@incus/drivers/storage/contract/handover.js';
import type { ApplyFailure } from './apply-failures.js';
import { type Admission, ApplicationSchema, type Examination, type RenewedPlace } from './joining-messages.js';
import type { Discrepancy } from '@incus/api/server/verification.js';
import type { HostPort } from './host-port.js';
import type { MemberFacts } from './member-facts.js';
import type { RecoveryPoint } from '@incus/cluster/raft/recovery-point.js';
import { PlannedTrafficSchema } from './planned-traffic.js';
import { CheckpointTaskSchema } from './checkpoint-task.js';

/** How far a member's log is. */
export interface Position {
  readonly term: number;
  readonly last: number;
  /** It follows a leader, or is one: then there is a majority. */
  readonly hasLeader: boolean;
}

/** What a member tells about one of its instances. */
export interface RemoteInstance {
  readonly status: string;
  readonly code: StatusCode;
  /** When it was asked for. */
  readonly state: InstanceState | null;
  readonly health?: InstanceHealth['status'];
}

export type RemoteGlance = Omit<InstanceGlance, 'name' | 'project'>;

/** What a member reports about CPUs. */
export interface CpuReport {
  /** Absent when it cannot run VMs. */
  readonly host?: HostCpu | undefined;
  /** By id: those of the requested VMs that run there and respond. */
  readonly running: Readonly<Record<string, RunningCpu>>;
}

/** A member's part of a support bundle, without secrets. */
export interface SupportFiles {
  /** Texts by their paths. */
  readonly files: Readonly<Record<string, string>>;
  /** What could not be collected, and why. */
  readonly missing: readonly string[];
}

/** What a member has outside of the cluster's database. It holds no private key. */
export interface OwnSettings {
  readonly config: Readonly<ConfigMap>;
  /** `server.ca` and `ca.crl` in base64. Empty: there is no such file. */
  readonly authority: string;
  readonly revocations: string;
}

/** What a profile held, or is about to hold. */
export interface ProfileContent {
  readonly project: string;
  readonly name: string;
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

/** A step of an evacuation, for the member that has the instance. See `cluster/evacuation/asked-step.ts`. */
export interface AskedStep {
  readonly instance: number;
  readonly kind: string;
  readonly grace_ms: number;
  readonly to: string;
  readonly group?: number[] | undefined;
}

/** What keeps containers from taking their memory to or from a member. */
export interface MemoryReport {
  /** Of the member itself. */
  readonly obstacle?: string | undefined;
  readonly cpuFlags: readonly string[];
  /** The IDs that its containers have by default, as a text to compare. */
  readonly idmap?: string;
  /** By the ID of a running container. */
  readonly containers: Readonly<Record<string, string | undefined>>;
}

/** Only the compiler looks at `of`. */
interface JsonReply<T> {
  readonly kind: 'json';
  readonly of?: (reply: T) => void;
}
const json = <T>(): JsonReply<T> => ({ kind: 'json' });
const nothing = json<undefined>();
/** The reply comes when the work has begun. */
const operation = { kind: 'operation' } as const;
const stream = { kind: 'stream' } as const;

interface InternalCall {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  readonly path: string;
  /** The body; or the parameters in the path, if it has some. */
  readonly request?: z.ZodType;
  readonly reply: JsonReply<never> | typeof operation | typeof stream;
  /** Doing it twice does no harm. Without an answer to any other call the caller does not know whether it was done. */
  readonly isRepeatable: boolean;
  /** Servers that are no members may call, too: the handler checks them. */
  readonly isForStrangers?: true;
}

const image = z.object({ fingerprint: text });
const member = z.object({ member: text });

/**
 * Calls that members make to each other, besides those of the public API. Callers use `Peers.call`, controllers `@Serves`: both
 * compile only with the types given here. Members of an older version use them as well, so paths and bodies stay as they are.
 * A new call needs an entry in `newer-features.ts`.
 */
export const INTERNAL_CALLS = {
  examine: {
    method: 'POST',
    path: '/internal/cluster/examine',
    request: ApplicationSchema,
    reply: json<Examination>(),
    isRepeatable: true,
    isForStrangers: true,
  },
  /** Each attempt needs a new id of the log. */
  admit: {
    method: 'POST',
    path: '/internal/cluster/admit',
    request: ApplicationSchema,
    reply: json<Admission>(),
    isRepeatable: false,
    isForStrangers: true,
  },
  withdraw: {
    method: 'POST',
    path: '/internal/cluster/withdraw',
    request: member,
    reply: json<{ readonly isMember: boolean }>(),
    isRepeatable: true,
    isForStrangers: true,
  },
  /** Each attempt needs a new id of the log. */
  renewLog: {
    method: 'POST',
    path: '/internal/cluster/renew-log',
    request: member,
    reply: json<RenewedPlace>(),
    isRepeatable: false,
    isForStrangers: true,
  },
  /** For a member that was given up, by the ID of its old log. Null: the cluster does not wait for it. */
  recoveryPoint: {
    method: 'POST',
    path: '/internal/cluster/recovery-point',
    request: member,
    reply: json<RecoveryPoint | null>(),
    isRepeatable: true,
    isForStrangers: true,
  },
  /** Answers when the called server is no member any more. */
  leave: { method: 'POST', path: '/internal/cluster/leave', reply: nothing, isRepeatable: false },
  /** Before its removal: the member deletes the instances that it keeps ready for runs. */
  dropReady: { method: 'POST', path: '/internal/cluster/drop-ready', reply: nothing, isRepeatable: true },
  /** The caller is about to stop. */
  departed: {
    method: 'POST',
    path: '/internal/cluster/departed',
    request: member.extend({ restart: z.boolean() }),
    reply: nothing,
    isRepeatable: true,
  },
  position: { method: 'GET', path: '/internal/cluster/position', reply: json<Position>(), isRepeatable: true },
  health: { method: 'GET', path: '/internal/cluster/health', reply: json<MemberFacts>(), isRepeatable: true },
  /** The member's system time, in milliseconds since 1970. */
  clock: { method: 'GET', path: '/internal/cluster/clock', reply: json<number>(), isRepeatable: true },
  /** Whether a user of the member's host may open its Unix socket. */
  socketUser: {
    method: 'POST',
    path: '/internal/cluster/socket-user',
    request: z.object({ name: text }),
    reply: json<Standing>(),
    isRepeatable: true,
  },
  verify: {
    method: 'POST',
    path: '/internal/cluster/verify',
    request: z.object({ repair: z.boolean(), withShared: z.boolean() }),
    reply: json<readonly Omit<Discrepancy, 'member'>[]>(),
    isRepeatable: true,
  },
  /** Answers a text for each need, which is empty if the member's firewalls let it pass. */
  blockedTraffic: {
    method: 'POST',
    path: '/internal/cluster/blocked-traffic',
    request: PlannedTrafficSchema,
    reply: json<readonly string[]>(),
    isRepeatable: true,
  },
  checkpointTask: {
    method: 'POST',
    path: '/internal/cluster/checkpoint-task',
    request: CheckpointTaskSchema,
    reply: json<{ readonly result?: unknown }>(),
    isRepeatable: false,
  },
  hostAddresses: { method: 'GET', path: '/internal/cluster/host-addresses', reply: json<readonly string[]>(), isRepeatable: true },
  hostPorts: { method: 'GET', path: '/internal/cluster/host-ports', reply: json<readonly HostPort[]>(), isRepeatable: true },
  /** Answers when the member's proxy for routes follows the database. */
  applyProxy: { method: 'POST', path: '/internal/cluster/apply-proxy', reply: json<undefined>(), isRepeatable: true },
  /** The newest entries that the member's proxy has for a route. */
  routeLog: {
    method: 'POST',
    path: '/internal/cluster/route-log',
    request: z.object({ id: text, limit: z.number() }),
    reply: json<readonly Omit<RouteLogEntry, 'location'>[]>(),
    isRepeatable: true,
  },
  /** Sends one request for each route through the member's proxy. Answers with the results in the same order. */
  tryRoutes: {
    method: 'POST',
    path: '/internal/cluster/try-routes',
    request: z.object({ routes: z.array(z.object({ host: text, path: text, isPassthrough: z.boolean() })) }),
    reply: json<readonly TrialResult[]>(),
    isRepeatable: true,
  },
  /** Fails if the member could not run the proxy for routes with these keys of the server. Answers with the addresses that it lacks. */
  checkProxy: {
    method: 'POST',
    path: '/internal/cluster/check-proxy',
    request: z.object({ config: z.record(text, text) }),
    reply: json<{ readonly absent: readonly string[] }>(),
    isRepeatable: true,
  },
  supportFiles: { method: 'GET', path: '/internal/cluster/support-files', reply: json<SupportFiles>(), isRepeatable: true },
  ownSettings: { method: 'GET', path: '/internal/cluster/own-settings', reply: json<OwnSettings>(), isRepeatable: true },
  /** For `incusd cluster remove-raft-node`. */
  removeRaftNode: {
    method: 'DELETE',
    path: '/internal/cluster/raft-node/:address',
    request: z.object({ address: text }),
    reply: nothing,
    isRepeatable: false,
  },
  /** Makes the member follow a committed change. `id` 0: everything of that kind; the reply lists what it could not apply. */
  converge: {
    method: 'POST',
    path: '/internal/cluster/converge',
    request: z.object({ kind: text, id: integer }),
    reply: json<readonly ApplyFailure[]>(),
    isRepeatable: true,
  },
  /** Answers when the member has the image's files. */
  fetchImage: { method: 'PUT', path: '/internal/cluster/images/:fingerprint', request: image, reply: nothing, isRepeatable: true },
  /** Answers when the files of a deleted image are gone from the member. */
  reconcileImage: { method: 'DELETE', path: '/internal/cluster/images/:fingerprint', request: image, reply: nothing, isRepeatable: true },
  /** Status 204: an image in one file has no second part. */
  imagePart: {
    method: 'GET',
    path: '/internal/cluster/images/:fingerprint/:part',
    request: z.object({ fingerprint: text, part: text }),
    reply: stream,
    isRepeatable: true,
  },
  /** By id. */
  instances: {
    method: 'POST',
    path: '/internal/cluster/instances',
    request: z.object({ ids: z.array(integer), with_state: z.boolean() }),
    reply: json<Readonly<Record<string, RemoteInstance>>>(),
    isRepeatable: true,
  },
  /** By id, for those that run there. */
  glances: {
    method: 'POST',
    path: '/internal/cluster/instances/glances',
    request: z.object({ ids: z.array(integer) }),
    reply: json<Readonly<Record<string, RemoteGlance>>>(),
    isRepeatable: true,
  },
  /** The part of an instance's history that the member has recorded. */
  usage: {
    method: 'POST',
    path: '/internal/cluster/instances/usage',
    request: z.object({ id: integer, created_at: text, range: z.enum(USAGE_RANGES), end_ms: integer }),
    reply: json<UsageHistory>(),
    isRepeatable: true,
  },
  /** The member with this id begins or ends an order with HTTP-01. @returns Why the port could not be opened, or empty. */
  acmeOrder: {
    method: 'POST',
    path: '/internal/cluster/acme/order',
    request: z.object({ member: integer, open: z.boolean() }),
    reply: json<string>(),
    isRepeatable: true,
  },
  /** @returns Empty for an unknown token. */
  acmeAnswer: {
    method: 'POST',
    path: '/internal/cluster/acme/answer',
    request: z.object({ token: text }),
    reply: json<string>(),
    isRepeatable: true,
  },
  /** @returns What the member lacks for orders by this DNS provider. Empty: nothing, as far as it can tell. */
  acmeProvider: {
    method: 'POST',
    path: '/internal/cluster/acme/provider',
    request: z.object({ provider: text }),
    reply: json<'program' | 'provider' | ''>(),
    isRepeatable: true,
  },
  /** Asked of the leader. @returns The one of `members` that a new instance with these `placement.*` keys should get. */
  claimMember: {
    method: 'POST',
    path: '/internal/cluster/placement/claims',
    request: z.object({ project: text, name: text, config: configMap, members: z.array(text) }),
    reply: json<string>(),
    isRepeatable: true,
  },
  cpus: {
    method: 'POST',
    path: '/internal/cluster/cpus',
    request: z.object({ ids: z.array(integer) }),
    reply: json<CpuReport>(),
    isRepeatable: true,
  },
  memoryObstacles: {
    method: 'POST',
    path: '/internal/cluster/instances/memory-obstacles',
    request: z.object({ ids: z.array(integer) }),
    reply: json<MemoryReport>(),
    isRepeatable: true,
  },
  /** @returns What failed, a line each. */
  followProfile: {
    method: 'POST',
    path: '/internal/cluster/instances/follow-profile',
    request: z.object({
      profile: z.object({ project: z.string(), name: z.string(), config: configMap, devices: devicesMap }),
      ids: z.array(integer),
    }) satisfies z.ZodType<{ readonly profile: ProfileContent; readonly ids: readonly number[] }>,
    reply: json<string[]>(),
    isRepeatable: false,
  },
  compareDisk: {
    method: 'POST',
    path: '/internal/cluster/backups/compare',
    request: z.object({ kind: z.enum(['instance', 'volume']), id: integer }),
    reply: operation,
    isRepeatable: false,
  },
  /** The member fails over an instance whose pool has stalled, with its group. It starts nothing. */
  leaveStalledPool: {
    method: 'POST',
    path: '/internal/cluster/pools/leave',
    request: z.object({ instance: integer, member: text }),
    reply: nothing,
    isRepeatable: false,
  },
  /** @returns Whether the storage of a pool answers the member. */
  poolAnswers: {
    method: 'POST',
    path: '/internal/cluster/pools/answers',
    request: z.object({ pool: text }),
    reply: json<boolean>(),
    isRepeatable: true,
  },
  /** @returns By ID, why the member could not start instances of other members after a failover. */
  startObstacles: {
    method: 'POST',
    path: '/internal/cluster/instances/start-obstacles',
    request: z.object({ ids: z.array(integer), only_data: z.boolean().optional() }),
    reply: json<Readonly<Record<string, string>>>(),
    isRepeatable: true,
  },
  /** To the source and the target of a move on a shared pool, while the guest shuts down. */
  prepareHandover: {
    method: 'POST',
    path: '/internal/cluster/handovers/prepare',
    request: z.object({ instance: integer }),
    reply: nothing,
    isRepeatable: true,
  },
  confirmLease: {
    method: 'POST',
    path: '/internal/cluster/confirm-lease',
    request: z.object({ node: integer }),
    // Null if that member has no lease, or is fenced.
    reply: json<{ readonly lease_ms: number | null }>(),
    isRepeatable: true,
  },
  /** @returns Whether the called member hears the daemon or the host of this one. */
  hearsMember: {
    method: 'POST',
    path: '/internal/cluster/hears-member',
    request: z.object({ node: integer }),
    reply: json<boolean>(),
    isRepeatable: true,
  },
  awaitRelease: {
    method: 'POST',
    path: '/internal/cluster/handovers/await-release',
    request: z.object({ instance: integer }),
    reply: json<{ readonly receipt: Receipt | undefined }>(),
    isRepeatable: true,
  },
  moveBucket: {
    method: 'POST',
    path: '/internal/cluster/buckets/move',
    request: z.object({ id: integer, pool: text }),
    reply: operation,
    isRepeatable: true,
  },
  instanceStep: {
    method: 'POST',
    path: '/internal/cluster/instances/step',
    request: z.object({
      instance: integer,
      kind: text,
      grace_ms: integer,
      to: text,
      group: z.array(integer).optional(),
    }) satisfies z.ZodType<AskedStep>,
    reply: operation,
    isRepeatable: false,
  },
} as const satisfies Readonly<Record<string, InternalCall>>;

/** Websockets that only members open. `moves`: see `instances/migration/move-protocol.ts`. */
export const INTERNAL_SOCKETS = {
  moves: '/internal/cluster/moves',
  liveMoves: '/internal/cluster/moves/live',
  memory: '/internal/cluster/moves/memory',
  replicas: '/internal/cluster/replicas',
} as const;
export type SocketName = keyof typeof INTERNAL_SOCKETS;

type Calls = typeof INTERNAL_CALLS;
export type CallName = keyof Calls;
export type RequestOf<Name extends CallName> = Calls[Name] extends { readonly request: z.ZodType<infer Request> } ? Request : undefined;
export type ReplyOf<Name extends CallName> = Calls[Name]['reply'] extends JsonReply<infer Reply> ? Reply : Operation;
export type ReplyKindOf<Name extends CallName> = Calls[Name]['reply']['kind'];

/** What the client of a member sends. */
export interface InternalRequest {
  readonly method: string;
  readonly path: string;
  readonly body?: unknown;
  readonly isRepeatable: boolean;
}

export function internalRequest<Name extends CallName>(name: Name, request: RequestOf<Name>): InternalRequest {
  const { method, path, isRepeatable }: InternalCall = INTERNAL_CALLS[name];
  if (!path.includes(':')) return { method, path, body: request, isRepeatable };
  const parameters = request as Readonly<Record<string, string>>;
  const filled = path.replaceAll(/:(\w+)/g, (_, parameter: string) => encodeURIComponent(parameters[parameter] ?? ''));
  return { method, path: filled, isRepeatable };
}

/** Whether a request comes from another member, which asks for somebody or for itself. */
export const isBetweenMembers = (url: string): boolean => url.startsWith('/internal/cluster/');
