import { Inject, Injectable } from '@nestjs/common';
import { Fault, notFound, conflict } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstancePost, InstancesPost } from '@incus/api/instances/instance.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import type { Store } from '@incus/db/store/store.js';
import { isCopyOfService, withoutIdentity } from '@incus/api/server/copy-rules.js';
import type { Caller } from '../../../core/access/caller.js';
import { demandInstanceFiles } from '../../../core/access/referenced-objects.js';
import { ServerCertificate } from '../../../core/member/certificate.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import type { Operation } from '../../../core/operations/operation.js';
import { StoreOf } from '../../../core/store.port.js';
import { MigrationSinkService } from '../server/migration-sink.service.js';
import { SENDER_REPEATS_HEADER } from '../../../core/http/repeated-requests.js';
import { copiedConfig, findSource, requireSameSource, sourceNameOf } from './copy-source.js';
import { rescueNics } from './rescue-nics.js';
import { routesForCopy } from '../../core/own-routes.js';

/** The source answers as soon as it has looked the instance up. */
const ANSWER_MS = 30_000;

/** Copies an instance from another cluster member, by a migration from that member to this one. */
@Injectable()
export class MemberCopies {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MigrationSinkService) private readonly sinks: MigrationSinkService,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @ServerCertificate private readonly certificate: ServerCertificate,
  ) {}

  /** @returns Undefined if the source is on this member. @throws Fault before an operation is created */
  async begin(caller: Caller, post: InstancesPost): Promise<Operation | undefined> {
    const source = sourceNameOf(caller, post);
    if (!this.thisMember.isClustered || source.name === '') return undefined;
    const { project } = source;
    const { parent, snapshot } = splitSnapshotName(source.name);
    demandInstanceFiles(caller, project, parent);
    const found = this.store.readNow((view) => findSource(view, source));
    const { instance } = found;
    if (instance.nodeId === this.thisMember.id) return undefined;
    // Otherwise a rename of the source could free the name during this request.
    if (post.source.refresh !== true && post.name === parent && caller.project === project)
      throw conflict(`Instance "${parent}" already exists`, coded('name-taken'));
    const node = this.peers.find(instance.nodeId);
    if (node === undefined) throw notFound('Cluster member not found', coded('missing cluster member'));
    const from = found.snapshot ?? instance;
    const body: Partial<InstancePost> = {
      name: '',
      migration: true,
      live: false,
      instance_only: post.source.instance_only === true,
      allow_inconsistent: post.source.allow_inconsistent,
    };
    const segments = ['instances', parent, ...(snapshot === undefined ? [] : ['snapshots', snapshot])].map(encodeURIComponent).join('/');
    const path = `/1.0/${segments}?project=${encodeURIComponent(project)}`;
    // The right to read the files is enough for a copy, while the source's endpoint takes the right to change the instance.
    const reader: Caller = { ...caller, identity: { kind: 'member', fingerprint: this.certificate.fingerprint } };
    const headers = { [SENDER_REPEATS_HEADER]: 'true' };
    const begun = await this.peers.ask<OperationRecord>(node, { method: 'POST', path, body, headers, timeoutMs: ANSWER_MS }, reader);
    const secrets = begun.metadata as Record<string, string> | null;
    if (secrets === null) throw new Fault('internal', 'The source returned no websocket secrets');
    const known = {
      source: instance,
      config: { ...instance.expandedConfig, ...from.config },
      devices: { ...instance.expandedDevices, ...from.devices },
    };
    const requested = {
      config: routesForCopy({ ...copiedConfig(from.config), ...post.config }, from.config).config,
      devices: { ...from.devices, ...post.devices, ...rescueNics(found, post) },
    };
    const arrival: InstancesPost = {
      ...post,
      type: instance.type,
      ...(isCopyOfService(instance, post.name) ? withoutIdentity(requested, from) : requested),
      profiles: post.profiles ?? [...instance.profiles],
      source: {
        ...post.source,
        type: 'migration',
        mode: 'pull',
        // As on one member, a running VM is copied without its memory.
        ...(instance.type === 'virtual-machine' ? { live: false } : {}),
        operation: `https://${node.address}/1.0/operations/${begun.id}`,
        secrets,
        certificate: this.certificate.certificate,
      },
    };
    try {
      // From here on the source's member checks that itself.
      requireSameSource(post, found, await this.store.read((view) => findSource(view, source)));
      return await this.sinks.begin(caller, arrival, found.snapshot === undefined ? known : { ...known, outdated: from.devices });
    } catch (error) {
      // Otherwise the source waits for a connection until its timeout.
      await Promise.allSettled([this.peers.ask(node, { method: 'DELETE', path: `/1.0/operations/${begun.id}` }, reader)]);
      throw error;
    }
  }
}
