import { Inject, Injectable } from '@nestjs/common';
import { rm } from 'node:fs/promises';
import { Fault, invalid } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { Undo } from '@incus/base/undo.js';
import type { ClusterNotices, ClusterPut } from '@incus/api/cluster/cluster.js';
import { decodeJoinToken } from '@incus/client/join-token.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { deleteJoinTokensOf } from '@incus/db/repositories/join-tokens.repository.js';
import { completeJoin } from '@incus/db/repositories/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type MemberContent, readServerContent } from '@incus/db/transfer/member-content.js';
import type { Caller } from '../../access/caller.js';
import { Settings } from '../../config/settings.js';
import { lifecycleEvent } from '../../events/event-hub.js';
import { Log } from '../../log.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { fingerprintOfPem, MemberIdentity, saveCertificate, ServerCertificate, type ShownCertificate } from '../../member/certificate.js';
import { HttpsListener } from '../../server/https-listener.js';
import { type StorageDrivers, StorageDriversOf } from '../../storage/storage-drivers.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import { contentOf } from './applicant-content.js';
import type { Admission, Application } from '../../member/joining-messages.js';
import { applyFormerSettings, dropFormerSettings, readFormerSettings } from '../members/former-settings.js';
import { Introducers } from './introducers.js';
import { lostPoolProblems, problemsHere, roomProblems } from './join-problems.js';
import { logAddressFor, type MemberLogs, MemberLogsOf } from '../log/member-log.js';
import { OwnContent } from './own-content.service.js';
import { type OwnParts, ownPartsOf } from './own-parts.js';
import { ownVersion } from '../members/own-version.js';
import { whileListening, wordsFor } from './reachability.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';

/** Includes the member's attempt to reach this server, which may time out. */
const EXAMINE_MS = 20_000;
const ADMIT_MS = 60_000;

interface Attempt {
  readonly caller: Caller;
  readonly put: ClusterPut;
  readonly operation: Operation;
  readonly introducers: Introducers;
  readonly application: Application;
  readonly own: OwnParts;
}

/**
 * Makes this server a member of an existing cluster. It keeps its instances, volumes, images and pools (see `OwnContent`), and discards the
 * rest of its database.
 */
@Injectable()
export class ClusterJoin {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Settings private readonly settings: Settings,
    @MemberLogsOf private readonly logs: MemberLogs,
    @MemberIdentity private readonly identity: ServerCertificate,
    @ServerCertificate private readonly shown: ShownCertificate,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @StorageDriversOf private readonly drivers: StorageDrivers,
    @Inject(OwnContent) private readonly content: OwnContent,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Log private readonly log: Log,
  ) {}

  /**
   * 1. Nothing changes before both sides have reported their problems.
   * 2. A failure before the last transaction is undone on both sides. That transaction makes this server a member and spends the token.
   * 3. After a crash, a note tells the next start what to undo, or to ask the cluster (`interrupted-join.ts`).
   * 4. No other operation may run during the join, since its database would be replaced under it.
   * @param put Has no token if this server was trusted before (`POST /1.0/certificates`).
   * @param operation The operation of this join.
   */
  async run(caller: Caller, put: ClusterPut, operation: Operation): Promise<void> {
    const token = put.cluster_token === '' ? undefined : decodeJoinToken(put.cluster_token);
    if (typeof token === 'string') throw invalid(`Invalid cluster join token: ${token}`);
    if (token !== undefined && fingerprintOfPem(put.cluster_certificate) !== token.fingerprint)
      throw invalid('The cluster certificate does not match the join token');
    const addresses = new Set([put.cluster_address, ...(token?.addresses ?? [])].filter((address) => address !== ''));
    const introducers = new Introducers([...addresses], put.cluster_certificate, this.identity);
    const application: Application = {
      secret: token?.secret ?? '',
      name: put.server_name === '' ? (token?.server_name ?? '') : put.server_name,
      address: put.server_address,
      raftAddress: logAddressFor(put.server_address),
      member: '',
      certificate: this.identity.certificate,
      ...ownVersion(),
      nowMs: Date.now(),
      isListening: false,
      content: this.store.readNow((view) => contentOf(view, this.thisMember)),
    };
    const own = this.store.readNow((view) => ownPartsOf(view, this.thisMember));
    try {
      await Undo.run(async (undo) => {
        const attempt = { caller, put, operation, introducers, application, own };
        await this.examine(undo, attempt);
        await this.enter(undo, attempt);
      });
    } finally {
      introducers.close();
    }
  }

  private busyWith(operation: Operation): string[] {
    return this.operations
      .underwayBeside(operation)
      .map((work) => `This server is running the operation "${work}": wait until it has finished`);
  }

  /** @throws Fault `conflict` with everything that is wrong */
  private async examine(undo: Undo, { introducers, application, own, put, operation }: Attempt): Promise<void> {
    const notListening = await this.listen(undo, put.server_address);
    const examination = await whileListening(application.raftAddress, async (problem) => {
      const isListening = notListening.length === 0 && problem === undefined;
      if (problem !== undefined) notListening.push(`This server cannot listen at ${application.raftAddress}: ${problem}`);
      return introducers.ask({ name: 'examine', request: () => ({ ...application, isListening }), timeoutMs: EXAMINE_MS });
    });
    const problems = [
      ...examination.problems,
      ...this.busyWith(operation),
      ...notListening,
      ...(await roomProblems(this.settings.paths.databases, examination)),
      ...lostPoolProblems(this.settings.paths, examination, own),
      ...(await problemsHere(examination, put.member_config ?? [], own, this.drivers)),
    ];
    if (problems.length === 1) throw new Fault('conflict', `This server cannot join: ${problems[0]}`);
    if (problems.length > 1) throw new Fault('conflict', ['This server cannot join:', ...problems].join('\n - '));
  }

  /** @returns Why this server cannot listen there. */
  private async listen(undo: Undo, address: string): Promise<string[]> {
    const before = this.local.config();
    const [api, cluster] = [before['core.https_address'] ?? '', before['cluster.https_address'] ?? ''];
    try {
      await this.https.listenOn({ api: api === '' ? address : api, cluster: address });
    } catch (error) {
      return [`This server cannot listen at ${address}: ${wordsFor(error)}`];
    }
    undo.add('restore the previous listener', () => this.https.listenOn({ api, cluster }));
    return [];
  }

  private async enter(undo: Undo, { caller, introducers, application, own, put, operation }: Attempt): Promise<void> {
    this.operations.refuseBeside(operation);
    const formerSettings = await readFormerSettings(this.settings.paths);
    // A member that answered late may have admitted the previous id, and log ids are never reused.
    let member = '';
    undo.add('cancel the join request', () => introducers.hasJoined(member).then(() => undefined));
    const request = () => ({ ...application, member: (member = freshId()) });
    const admission = await introducers.ask({ name: 'admit', request, timeoutMs: ADMIT_MS });
    const [busy] = this.busyWith(operation);
    if (busy !== undefined) throw new Fault('conflict', `This server cannot join: ${busy}`);
    const former = this.local.logPlace();
    const content = await this.follow(undo, introducers, admission, { ...application, member });
    await this.content.enter(admission.nodeId, content, own, put.member_config ?? []);
    this.local.noteJoinCompletes();
    let notices: string[] = [];
    try {
      await this.store.transaction(async (tx) => {
        completeJoin(tx, admission.nodeId);
        notices = formerSettings === undefined ? [] : applyFormerSettings(tx, admission.nodeId, formerSettings);
        deleteJoinTokensOf(tx, application.name);
        tx.emit(lifecycleEvent(caller, { action: 'cluster-member-added', path: ['cluster', 'members', application.name] }));
      });
    } catch (error) {
      if (!(await introducers.hasJoinedAfterAll(member, this.log))) throw error;
    }
    undo.commit();
    this.local.clearJoinNote();
    if (notices.length > 0) {
      operation.updateMetadata({ x_notices: notices } satisfies ClusterNotices);
      this.log.warn({ notices }, 'some former settings of this member were not restored');
    }
    await dropFormerSettings(this.settings.paths);
    await rm(this.logs.folderOf(former), { recursive: true, force: true });
    await this.content.release(true);
  }

  /** Replaces the standalone log by the cluster's, and catches up. @returns The objects of this server. */
  private async follow(
    undo: Undo,
    { addresses }: Introducers,
    admission: Admission,
    application: Application,
  ): Promise<Pick<MemberContent, 'own'>> {
    const { member, raftAddress, address } = application;
    const [old, config] = [this.local.logPlace(), this.local.config()];
    const place = { folder: `raft-${member.slice(0, 8)}`, listen: raftAddress };
    this.local.noteJoin({ member, folder: place.folder, addresses, certificate: admission.certificate });
    undo.add('delete the note about the join', () => this.local.takeBackJoin());
    undo.add('remove the pools of the cluster', () => this.content.release(false));
    await this.content.hold();
    undo.add('remove the log of the cluster', () => rm(this.logs.folderOf(place), { recursive: true, force: true }));
    undo.add('return to the own database', async () => {
      const own = await this.logs.open(old, []);
      await this.store.exchangeLog(own.identity.cluster, async () => own.log);
    });
    const { id } = this.thisMember;
    this.thisMember.leave();
    const identity = { cluster: admission.cluster, self: member };
    const open = async () => this.logs.openToJoin(place, identity, admission.peers).log;
    let content: Pick<MemberContent, 'own'> | undefined;
    await this.store.exchangeLog(admission.cluster, open, false, () => {
      content = this.store.readNow((view) => readServerContent(view, id));
    });
    invariant(content !== undefined, 'the own database was read');
    const { paths } = this.settings;
    const certificatePaths = { certificate: paths.clusterCertificate, key: paths.clusterKey };
    undo.add('delete the cluster certificate', async () => {
      for (const path of Object.values(certificatePaths)) await rm(path, { force: true });
      this.shown.replace(this.identity);
      this.https.renew();
    });
    await saveCertificate(certificatePaths, admission);
    this.local.enterCluster(place, {
      'cluster.https_address': address,
      'core.https_address': config['core.https_address'] ?? address,
    });
    this.shown.replace({ certificate: admission.certificate, key: admission.key, fingerprint: fingerprintOfPem(admission.certificate) });
    this.https.renew();
    this.log.info({ member: application.name }, 'received the cluster database');
    return content;
  }
}
