import type { FastifyReply, FastifyRequest } from 'fastify';
import { StaleReads } from '@incus/db/store/stale-reads.js';
import type { Store } from '@incus/db/store/store.js';
import { may } from '../access/authorizer.js';
import type { Caller } from '../access/caller.js';
import { SERVER } from '../access/entitlements.js';
import type { DiskReserve } from '../member/disk-reserve.js';
import { INTERNAL_CALLS } from '../member/internal-calls.js';

/**
 * How a request is served while the disk of the database is full, and the replica may be unable to follow the cluster:
 * - `reads`: from the replica as it is. Only this member changes its own instances and volumes, so it knows them.
 * - `stops`: as `reads`, and the reserve records the stop afterwards. The instance would take any space that is freed before.
 * - `frees`: with the reserve from the start.
 */
export type FullDiskTreatment = 'reads' | 'stops' | 'frees';

const OWN_OBJECT = String.raw`/1\.0/(instances/[^/]+|storage-pools/[^/]+/volumes/[^/]+/[^/]+)`;
const OWN_READS = new RegExp(String.raw`^(/1\.0|/1\.0/events|/1\.0/operations/.*|${OWN_OBJECT}(/.*)?)$`);
const INSIDE_INSTANCE = new RegExp(`^(POST ${OWN_OBJECT}/exec|DELETE ${OWN_OBJECT}/files|POST ${INTERNAL_CALLS.instances.path})$`);
const MOVES_AWAY = new RegExp(String.raw`^(${OWN_OBJECT}|/1\.0/cluster/members/[^/]+/state|${INTERNAL_CALLS.instanceStep.path})$`);
const STATE = /^\/1\.0\/instances(\/[^/]+\/state)?$/;

/** @returns Undefined for a request that gets no help, and fails if the database has no space. */
export function treatmentOf(
  { method, url = '', body }: { readonly method?: string | undefined; readonly url?: string | undefined; readonly body?: unknown },
  isClustered: boolean,
): FullDiskTreatment | undefined {
  const path = url.split('?')[0] ?? '';
  // A single server has everything that it ever acknowledged.
  if (method === 'GET') return !isClustered || OWN_READS.test(path) ? 'reads' : undefined;
  if (INSIDE_INSTANCE.test(`${method} ${path}`)) return 'reads';
  if (method === 'DELETE' || (method === 'POST' && MOVES_AWAY.test(path))) return 'frees';
  if (method !== 'PUT' || !STATE.test(path)) return undefined;
  const { action, state } = (body ?? {}) as { readonly action?: unknown; readonly state?: { readonly action?: unknown } | null };
  return ['stop', 'freeze'].some((name) => name === (action ?? state?.action)) ? 'stops' : undefined;
}

/** Lets the requests go ahead with which an operator frees a full disk. */
export class FullDiskRequests {
  /** @param operationEnded Resolves when an operation of this member is over. */
  constructor(
    private readonly store: Store,
    private readonly reserve: DiskReserve,
    private readonly operationEnded: (id: string) => Promise<void> | undefined,
  ) {}

  /** A hook that calls back, because the handler has to run inside of `StaleReads.run`. */
  serve(request: FastifyRequest, reply: FastifyReply, done: () => void): void {
    const treatment = request.is404 ? undefined : this.treatmentNow(request.caller, request);
    if (treatment === undefined) return done();
    const reads = treatment === 'frees' ? undefined : anyAge();
    const endUse = treatment === 'reads' ? undefined : this.reserve.use(this.store, may(request.caller, 'can_edit', SERVER));
    if (treatment === 'frees') this.reserve.makeRoom();
    const end = (): void => {
      reads?.end();
      endUse?.();
    };
    reply.raw.once('close', () => {
      const id = /^\/1\.0\/operations\/(.+)$/.exec(String(reply.getHeader('location')))?.[1];
      void Promise.resolve(id === undefined ? undefined : this.operationEnded(id)).then(end);
    });
    if (reads === undefined) done();
    else reads.run(done);
  }

  /** For the upgrade of a connection, such as to SFTP. */
  async serveUpgrade(caller: Caller, url: string, work: () => Promise<void>): Promise<void> {
    if (this.treatmentNow(caller, { method: 'GET', url }) === undefined) return work();
    const reads = anyAge();
    await reads.run(work).finally(() => reads.end());
  }

  private treatmentNow({ identity }: Caller, request: Parameters<typeof treatmentOf>[0]): FullDiskTreatment | undefined {
    // Reads are most requests, and need no help before the replica stands still.
    if (request.method === 'GET' && !this.store.isFull) return undefined;
    const isClustered = this.store.log.status().members.length > 1;
    // A replica that stands still may trust a client that the cluster has revoked. A member that forwards a request has checked that.
    if (isClustered && this.store.isFull && identity.kind !== 'unix' && identity.kind !== 'member') return undefined;
    const treatment = treatmentOf(request, isClustered);
    return treatment !== undefined && (this.store.isFull || this.reserve.isDiskFull) ? treatment : undefined;
  }
}

const anyAge = (): StaleReads => new StaleReads(Number.POSITIVE_INFINITY, () => undefined);
