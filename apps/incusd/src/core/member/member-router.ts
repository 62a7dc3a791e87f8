import type { ClientRequest, IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { conflict, Fault, faultFrom, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { LOGIN_PROOF_HEADER } from '@incus/api/access/auth-login.js';
import { allowedGroups } from '@incus/api/projects/project-restrictions.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import { relayTcp } from '@incus/client/tcp-relay.js';
import { requireMemberAllowed } from '@incus/db/repositories/admission/project-rules.js';
import { findNode, findNodeById, type NodeRecord, nodesNow, ownerOfInstance } from '@incus/db/repositories/cluster/nodes.repository.js';
import { effectiveProject, findProject } from '@incus/db/repositories/projects/projects.repository.js';
import { findRemoteVolume, sharedDriverOf, type RemoteVolume } from '@incus/db/repositories/storage/remote-volumes.js';
import { membersOfVolume, type VolumeKey } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { attachmentsOf, isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isWitness, witnessHoldsNo } from '@incus/db/repositories/cluster/witnesses.js';
import { type Caller, isTrusted, limitsOf } from '../access/caller.js';
import { FORWARDED } from '../access/forwarded.js';
import { nodeOfOperation } from './operation-id.js';
import type { ServerCertificate, ShownCertificate } from './certificate.js';
import type { FailureDetector } from './failure-detector.js';
import { MemberClient } from './member-client.js';
import { checkTarget } from './member-targets.js';
import type { ThisMember } from './this-member.js';
import { arrivalOf, isReading, onceSecure, unanswered } from './unanswered.js';
import { takeFromOffline } from './volume-holders.js';
import { isElsewhere, requireOnMember } from './volume-member.js';
import { objectsOfServer, serverForWitness } from './witness-routing.js';
import { holderOfBucketBackup } from '@incus/db/repositories/storage/exports.repository.js';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { requireSameInstance } from './same-instance.js';
import { lingerAfterRefusal } from './refused-uploads.js';
import { hasStalledSystem } from './presence.js';

/** Hop-by-hop, or answered for by the connection between members itself: the other member is told who asks, not how that was proved. */
const NOT_PASSED_ON = new Set([
  ...['connection', 'keep-alive', 'host', 'x-incus-authenticated', 'authorization', 'cookie', LOGIN_PROOF_HEADER],
  ...Object.values(FORWARDED),
]);

const DEFINED_ANYWHERE = new Set(['storage-pools', 'networks']);

/** The server itself (no name) and its collections that each member answers for itself. */
const OF_A_MEMBER = new Set([
  '',
  'resources',
  'metrics',
  'x-clock',
  'x-doctor',
  'x-host',
  'x-notification-targets',
  'x-upgrade',
  'x-usage',
]);

/** What was read of a connection after the headers: the body of a POST, and the first bytes of the new protocol. */
interface FirstBytes {
  readonly head?: Buffer;
  readonly body?: Buffer;
}

/** @param path The segments from `buckets` on. @throws Fault `conflict` when the name alone does not say which */
function ownerOfBucket(view: View, project: string, pool: string, [, name = '', below, backup]: readonly string[]): NodeRecord | undefined {
  const [bucket, ...others] = listBuckets(view, { pool, project: effectiveProject(view, project, 'storage.buckets'), name });
  if (others.length > 0)
    throw conflict('Storage bucket found on more than one cluster member. Please target a specific member', coded('on-several-members'));
  if (bucket === undefined) return undefined;
  const nodeId = bucket.nodeId ?? (below === 'backups' && backup ? holderOfBucketBackup(view, bucket, backup) : undefined);
  return nodeId === undefined ? undefined : findNodeById(view, nodeId);
}

/** @param path From `volumes` on. */
function remoteVolumeOf(view: View, project: string, pool: string, [, type, name]: readonly string[]): RemoteVolume | undefined {
  if (type !== 'custom' || !name || sharedDriverOf(view, pool) === undefined) return undefined;
  return findRemoteVolume(view, {
    pool,
    project: effectiveProject(view, project, 'storage.volumes'),
    name: splitSnapshotName(name).parent,
  });
}

/** Snapshots are where their volume is, and some addresses name them together. */
function customVolumeKey(view: View, project: string, pool: string, name: string): VolumeKey {
  return { pool, project: effectiveProject(view, project, 'storage.volumes'), type: 'custom', name: splitSnapshotName(name).parent };
}

/** Whether a path below an instance or a volume names its configuration, snapshots or backups, which any member can show. */
const isInDatabase = (path: readonly string[]): boolean =>
  path.length === 0 || (path.length <= 2 && (path[0] === 'snapshots' || path[0] === 'backups'));

const OPERATION_WAIT = /^\/1\.0\/operations\/[^/?]+\/wait/;

/**
 * Passes requests on to the member they are about: the owner of an instance, the one that runs an operation, the one that
 * is named by `target`. Any member can so be asked anything.
 */
export class MemberRouter {
  private readonly clients = new Map<string, MemberClient>();
  private shownTo = '';

  constructor(
    private readonly store: Store,
    private readonly thisMember: ThisMember,
    private readonly shown: ShownCertificate,
    private readonly identity: ServerCertificate,
    private readonly failureDetector: FailureDetector,
  ) {}

  /**
   * @returns Undefined when this member answers itself.
   * @throws Fault `not-found` for a target that is no member, `forbidden` for one that the project may not choose.
   */
  targetOf(method: string, url: string, caller: Caller): NodeRecord | undefined {
    // A member that asks on somebody's behalf has found out already whom to ask.
    if (caller.identity.kind === 'member') return undefined;
    const { pathname, searchParams } = new URL(url, 'http://member');
    const [version, collection = '', name, ...rest] = pathname.split('/').slice(1).map(decoded);
    // Logins and passkeys depend on the browser's own connection, and are the same on every member.
    if (version !== '1.0' || (collection === 'x-auth' && name !== 'self')) return undefined;
    if (collection === 'instances' && name && isTrusted(caller)) requireSameInstance(this.store, caller.project, name, searchParams);
    if (!this.thisMember.isClustered) {
      this.refuseTarget(searchParams.get('target') ?? '', collection, name);
      return undefined;
    }
    const node = this.store.readNow((view) => {
      if (collection === 'instances' && name !== undefined && name !== '') {
        const owner = ownerOfInstance(view, caller.project, name);
        return owner !== undefined && method === 'GET' && isInDatabase(rest) && (this.isOffline(owner) || this.isStalled(owner))
          ? undefined
          : owner;
      }
      if (collection === 'x-replication' && rest[0] === 'sync') return ownerOfInstance(view, caller.project, name ?? '');
      if (collection === 'operations' && name !== undefined && name !== '') {
        const id = nodeOfOperation(name);
        return id === undefined ? undefined : findNodeById(view, id);
      }
      if (collection === 'cluster' && name === 'members' && rest[1] === 'state') return this.memberWithState(view, method, rest[0] ?? '');
      const target = searchParams.get('target') ?? '';
      const isVolume = collection === 'storage-pools' && rest[0] === 'volumes' && rest[2] !== undefined;
      const remote = isVolume ? remoteVolumeOf(view, caller.project, name ?? '', rest) : undefined;
      if (remote !== undefined && target !== '' && findNode(view, target) === undefined)
        throw notFound('Cluster member not found', coded('missing cluster member'));
      if (remote !== undefined) return this.holderOf(view, method, remote, rest.slice(3));
      if (target === '' && isVolume) return this.ownerOfVolume(view, method, caller.project, name ?? '', rest);
      const isBucket = collection === 'storage-pools' && rest[0] === 'buckets' && Boolean(rest[1]);
      if (target === '' && isBucket) return ownerOfBucket(view, caller.project, name ?? '', rest);
      const isNewData = collection === 'storage-pools' && method === 'POST' && !isBucket && !isVolume;
      const chosen =
        isNewData && (rest[0] === 'buckets' || rest[0] === 'volumes') && this.memberForNewData(view, caller, name ?? '', rest[0], target);
      if (chosen) return chosen;
      const isRestore = collection === 'x-backup-repositories' && rest[2] === 'restore';
      if (target !== '' && (collection === 'instances' || isRestore) && method === 'POST') checkTarget(view, caller, target);
      if (target === '' || target.startsWith('@') || (collection === 'instances' && method !== 'POST')) return undefined;
      // One member's share of a pool or network is defined in the database: it may be offline.
      if (method === 'POST' && name === undefined && DEFINED_ANYWHERE.has(collection)) return undefined;
      const found = findNode(view, target);
      if (found === undefined || found.state === 'pending') throw notFound('Cluster member not found', coded('missing cluster member'));
      return isVolume && rest[1] === 'custom' ? this.targetOfVolume(view, method, caller.project, name ?? '', rest, found) : found;
    });
    const objects = objectsOfServer(method, collection, name);
    if (objects !== undefined && node !== undefined && isWitness(node)) throw witnessHoldsNo(node.name, objects);
    if (objects !== undefined && node === undefined && this.thisMember.isWitness && isTrusted(caller))
      return serverForWitness(nodesNow(this.store), (server) => this.isServing(server));
    return node === undefined || node.id === this.thisMember.id ? undefined : node;
  }

  /**
   * A change would block this thread in SQLite until the disk is back, and with it health and the renewal of the lease.
   * @throws Fault `unavailable` for a change while the disk of this member's database is stalled
   */
  requireSystemDisk(method: string, url: string): void {
    if (isReading(method) || !url.startsWith('/1.0')) return;
    const { logId, isClustered, name } = this.thisMember;
    if (!this.failureDetector.isStalled(logId) && !hasStalledSystem(this.failureDetector.presenceOf(logId))) return;
    const whose = isClustered ? `cluster member "${name}"` : 'the server';
    throw new Fault('unavailable', `The system disk of ${whose} does not answer. Check it, then try again`);
  }

  /**
   * Before this member answers a request itself: takes the custom volume that it needs, in a remote pool, from an offline holder.
   * @returns Undefined if there is nothing to wait for.
   */
  takeVolume(method: string, url: string, caller: Caller): Promise<void> | undefined {
    if (!url.startsWith('/1.0/storage-pools/') || !this.thisMember.isClustered || !isTrusted(caller)) return undefined;
    const [pool = '', ...rest] = (url.split('?')[0] ?? '').split('/').slice(3).map(decoded);
    if (rest[0] !== 'volumes' || (isReading(method) && rest[3] !== 'files')) return undefined;
    const volume = this.store.readNow((view) => remoteVolumeOf(view, caller.project, pool, rest));
    const holder = volume && this.store.readNow((view) => findNodeById(view, volume.nodeId ?? 0));
    if (volume === undefined || holder === undefined || !this.isOffline(holder)) return undefined;
    return this.store.transaction(async (tx) => takeFromOffline(tx, volume, this.thisMember.id));
  }

  /**
   * Keeps the buckets and custom volumes of a project on the members that it may use. A volume may name its member even where instances
   * may not, because it has to be beside its instance.
   * @returns A member for a request without a target, if the project is limited to some. @throws Fault `forbidden`
   */
  private memberForNewData(view: View, caller: Caller, pool: string, kind: 'buckets' | 'volumes', target: string): NodeRecord | undefined {
    const groups = allowedGroups(findProject(view, caller.project)?.config ?? {});
    if (kind === 'buckets' && target !== '') checkTarget(view, caller, target);
    if (groups === undefined || sharedDriverOf(view, pool) !== undefined) return undefined;
    const allowed = nodesNow(this.store).filter((node) => !isWitness(node) && node.groups.some((group) => groups.includes(group)));
    const chosen =
      target === '' ? (allowed.find(({ id }) => id === this.thisMember.id) ?? allowed.find((node) => this.isServing(node))) : undefined;
    requireMemberAllowed(view, caller.project, (chosen ?? findNode(view, target) ?? this.thisMember).id);
    return chosen;
  }

  /** One member makes all changes to a custom volume in a remote pool, whatever the target. @returns Undefined while it is offline. */
  private holderOf(view: View, method: string, volume: RemoteVolume, more: readonly string[]): NodeRecord | undefined {
    const holder = findNodeById(view, volume.nodeId ?? 0);
    return holder === undefined || (method === 'GET' && more.length === 0) || this.isOffline(holder) ? undefined : holder;
  }

  /** @throws Fault `unavailable` for the evacuation or the restore of an offline member, which would have to do that itself */
  private memberWithState(view: View, method: string, name: string): NodeRecord | undefined {
    const node = findNode(view, name);
    if (node === undefined || method !== 'POST' || !this.isOffline(node)) return node;
    throw new Fault(
      'unavailable',
      `Cluster member "${node.name}" cannot be reached: it is offline. Start it again, or run "incus cluster health" to see which of its instances can fail over`,
    );
  }

  /** A member that restarts is waited for. */
  private isOffline(node: NodeRecord): boolean {
    return node.id !== this.thisMember.id && this.isSilent(node) && !this.failureDetector.isExpected(node.identity?.member ?? '');
  }

  /** Alone it has nobody to ask, but what is meant for another member it must not do itself. @throws Fault `not-found` */
  private refuseTarget(target: string, collection: string, name: string | undefined): void {
    const isOfServer =
      name === undefined || ['x-host', 'x-upgrade'].includes(collection) || (collection === 'x-usage' && name === 'server');
    const hasMembers = isOfServer
      ? OF_A_MEMBER.has(collection)
      : DEFINED_ANYWHERE.has(collection) || collection === 'x-backup-repositories';
    if (target !== '' && target !== this.thisMember.name && hasMembers)
      throw notFound('Cluster member not found', coded('missing cluster member'));
  }

  /**
   * What is in the database about a volume any member tells; the volume itself its own.
   * @throws Fault `conflict`, in the contract's words, when the name alone does not say which
   */
  private ownerOfVolume(
    view: View,
    method: string,
    project: string,
    pool: string,
    [, type = '', name = '', ...more]: readonly string[],
  ): NodeRecord | undefined {
    const needsMachine = more[0] === 'nbd' || more[0] === 'bitmaps';
    if (needsMachine && type === 'virtual-machine') return ownerOfInstance(view, project, name);
    if (type !== 'custom') return undefined;
    const key = customVolumeKey(view, project, pool, name);
    const [owner, ...others] = membersOfVolume(view, key);
    if (others.length > 0)
      throw conflict('Storage volume found on more than one cluster member. Please target a specific member', coded('on-several-members'));
    // In a pool that members share, only the member that runs the volume's machine sees its writes.
    const user = needsMachine && owner === undefined ? attachmentsOf(view, key).find(isOfRunning) : undefined;
    if (user !== undefined) return findNodeById(view, user.instance.nodeId);
    return owner === undefined || (method === 'GET' && more.length === 0) ? undefined : findNodeById(view, owner);
  }

  /** @throws Fault `not-found` if the request needs the files of a custom volume, and the target does not have them */
  private targetOfVolume(
    view: View,
    method: string,
    project: string,
    pool: string,
    path: readonly string[],
    target: NodeRecord,
  ): NodeRecord | undefined {
    const [, , name = '', ...more] = path;
    const key = customVolumeKey(view, project, pool, name);
    // The target of a move or its plan can be the destination.
    const mayBeMove = method === 'POST' && (more.length === 0 || more[0] === 'x-plan');
    if (mayBeMove || (method === 'GET' && isInDatabase(more))) return target;
    // Released servers accept an edit with any target, and its owner has to apply it.
    const isEdit = (method === 'PUT' || method === 'PATCH') && isInDatabase(more);
    if (isEdit && isElsewhere(view, target.id, key)) return this.ownerOfVolume(view, method, project, pool, path);
    requireOnMember(view, target.id, key);
    return target;
  }

  private isServing(node: NodeRecord): boolean {
    return (
      !this.isSilent(node) && !this.isStalled(node) && this.failureDetector.presenceOf(node.identity?.member ?? '')?.phase === 'serving'
    );
  }

  isStalled(node: Pick<NodeRecord, 'identity'>): boolean {
    return this.failureDetector.isStalled(node.identity?.member ?? '');
  }

  isSilent(node: Pick<NodeRecord, 'identity'>): boolean {
    return this.failureDetector.isHeard(node.identity?.member ?? '') === false;
  }

  /** A client for another member's API. It is the router's: not to be closed. */
  clientOf(node: Pick<NodeRecord, 'name' | 'address' | 'identity'>): MemberClient {
    if (this.shownTo !== this.shown.fingerprint) {
      // Running requests go on: the former certificate is accepted until the next replacement.
      for (const client of this.clients.values()) client.closeIdle();
      this.shownTo = this.shown.fingerprint;
    }
    const member = node.identity?.member ?? '';
    // Another machine may have been given the address of one that was removed.
    const key = `${node.address} ${member} ${node.name}`;
    const known = this.clients.get(key);
    if (known !== undefined) return known;
    const client = new MemberClient(
      node.address,
      () => this.shown.accepted,
      this.identity,
      this.failureDetector.livenessOf(member),
      nameOf(node),
    );
    this.clients.set(key, client);
    return client;
  }

  /** Headers with which another member is asked on behalf of a caller. */
  headersFor(caller: Caller): Record<string, string> {
    const { username, protocol, address } = caller.requestor;
    const { projects, roles } = limitsOf(caller);
    const { certificate, claims } = caller.scriptlet?.login ?? {};
    return {
      [FORWARDED.address]: address,
      [FORWARDED.username]: username,
      [FORWARDED.protocol]: protocol,
      ...(projects === undefined ? {} : { [FORWARDED.projects]: JSON.stringify([...projects]) }),
      ...(roles === undefined ? {} : { [FORWARDED.groups]: asciiJson(roles.groups) }),
      ...(certificate === undefined ? {} : { [FORWARDED.certificate]: certificate.toString('base64') }),
      ...(claims === undefined ? {} : { [FORWARDED.claims]: asciiJson(claims) }),
      ...(roles?.person === undefined ? {} : { [FORWARDED.person]: asciiJson([roles.person]) }),
    };
  }

  /**
   * Passes on a request and its answer, bodies as they come.
   * @throws Fault `unavailable` or `unknown-outcome` when there is no answer, or one of which nothing but its head came: the body
   *   is then to say so. An answer that breaks off later ends with its connection.
   */
  async forward(request: IncomingMessage, response: ServerResponse, node: NodeRecord, caller: Caller): Promise<void> {
    const forwardNow = (): Promise<void> => this.forwardNow(request, response, node, caller);
    try {
      await this.clientOf(node).acrossRestart(request.url ?? '', forwardNow, () => !response.headersSent && !request.readableDidRead);
    } catch (error) {
      throw OPERATION_WAIT.test(request.url ?? '') ? faultFrom('The operation may have succeeded', error) : error;
    } finally {
      request.resume();
    }
  }

  private async forwardNow(request: IncomingMessage, response: ServerResponse, node: NodeRecord, caller: Caller): Promise<void> {
    // The client may have given up while its request was held.
    if (response.destroyed) return;
    const sent = this.send(request, node, caller);
    const mayHaveArrived = arrivalOf(sent);
    let reason: unknown;
    const answered = new Promise<IncomingMessage>((resolve, reject) => {
      sent.once('response', resolve);
      sent.on('error', (cause) => {
        reason = cause;
        reject(cause);
      });
    });
    response.once('close', () => void (response.writableEnded || sent.destroy()));
    // Not a pipeline: with its failure that would cut the connection on which it is to be told.
    // Until there is a connection the body stays unread, so that the request can be sent again.
    onceSecure(sent, () => {
      request.pipe(sent);
      sent.once('close', () => request.unpipe(sent).resume());
    });
    let answer: IncomingMessage | undefined;
    try {
      answer = await answered;
      for (const [name, value] of Object.entries(answer.headers))
        if (value !== undefined && name !== 'connection' && name !== 'keep-alive') response.setHeader(name, value);
      const status = answer.statusCode ?? 502;
      lingerAfterRefusal(request, response, status);
      response.writeHead(status).flushHeaders();
      await pipeline(answer, response, { end: false });
      response.end();
    } catch (error) {
      if (answer === undefined || isBodyOpen(answer))
        throw unanswered(nameOf(node), isReading(request.method ?? 'GET'), mayHaveArrived(), reason ?? error);
      response.destroy();
    }
  }

  /** Passes on a connection that is to be upgraded: afterwards bytes go both ways, whatever they mean. */
  forwardUpgrade(request: IncomingMessage, socket: Duplex, first: FirstBytes, node: NodeRecord, caller: Caller): Promise<void> {
    const forwardNow = (): Promise<void> => this.forwardUpgradeNow(request, socket, first, node, caller);
    return this.clientOf(node).acrossRestart(request.url ?? '', forwardNow, () => !socket.destroyed);
  }

  private async forwardUpgradeNow(
    request: IncomingMessage,
    socket: Duplex,
    { head, body }: FirstBytes,
    node: NodeRecord,
    caller: Caller,
  ): Promise<void> {
    const sent = this.send(request, node, caller, { connection: 'Upgrade', upgrade: request.headers.upgrade ?? '' });
    const done = new Promise<void>((resolve, reject) => {
      sent.once('error', reject);
      sent.once('response', (answer) => {
        socket.write(headOf(answer));
        pipeline(answer, socket).then(resolve, reject);
      });
      sent.once('upgrade', (answer, other, otherHead) => {
        socket.write(headOf(answer));
        if (otherHead.length > 0) socket.write(otherHead);
        if (head !== undefined && head.length > 0) other.write(head);
        // Copying both ways listens for its end more than the ten times that Node warns of as a leak.
        other.setMaxListeners(20);
        this.clientOf(node).endWithMember(other);
        if (answer.headers.upgrade === 'tcp') return resolve(relayTcp(socket, other));
        // Either side may end first: the other has nothing left to say then.
        Promise.race([pipeline(socket, other), pipeline(other, socket)])
          .catch(() => undefined)
          .finally(() => {
            socket.destroy();
            other.destroy();
            resolve();
          });
      });
    });
    sent.end(body);
    try {
      await done;
    } catch (error) {
      throw unanswered(nameOf(node), true, false, error);
    }
  }

  close(): void {
    for (const client of this.clients.values()) client.close();
    this.clients.clear();
  }

  private send(request: IncomingMessage, node: NodeRecord, caller: Caller, more: Readonly<Record<string, string>> = {}): ClientRequest {
    const kept = Object.entries(request.headers).filter(
      ([name]) => !NOT_PASSED_ON.has(name) && (more['upgrade'] !== undefined || name !== 'upgrade'),
    );
    const headers = { ...Object.fromEntries(kept), ...this.headersFor(caller), ...more };
    return this.clientOf(node).request(request.method ?? 'GET', request.url ?? '/', headers);
  }
}

/** Headers take no other characters. */
const asciiJson = (value: object): string =>
  JSON.stringify(value).replace(/[\u007f-\uffff]/g, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);

/** When a client waits for an operation, the headers come first. The body comes much later, and carries errors too. */
const isBodyOpen = ({ headers, readableDidRead }: IncomingMessage): boolean =>
  !readableDidRead && headers['content-length'] === undefined && headers['content-type'] === 'application/json';

const nameOf = (node: Pick<NodeRecord, 'name'>): string => `Cluster member "${node.name}"`;

function headOf(answer: IncomingMessage): string {
  const lines = [`HTTP/1.1 ${answer.statusCode ?? 502} ${answer.statusMessage ?? ''}`];
  for (let at = 0; at + 1 < answer.rawHeaders.length; at += 2) lines.push(`${answer.rawHeaders[at]}: ${answer.rawHeaders[at + 1]}`);
  return `${lines.join('\r\n')}\r\n\r\n`;
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
