import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { findJoinTokenOf } from '@incus/db/repositories/cluster/join-tokens.repository.js';
import { listNetworks } from '@incus/db/repositories/networks/networks.repository.js';
import { listFormerNodes } from '@incus/db/repositories/cluster/former-nodes.repository.js';
import { findNodeOfMember, insertJoiningNode, listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { fingerprintOfPem, ServerCertificate } from '../../core/member/certificate.js';
import { LocalStoreOf, StoreOf } from '../../core/store.port.js';
import { peersOf } from '../log/address-book.js';
import { daemonVolumeProblems, isSuperseded, problemsOf } from './applicant-checks.js';
import type { Admission, Application, Examination } from '../../core/member/joining-messages.js';
import { checkJoinToken, requireJoinToken } from '../../identity/certificates/join-token-check.js';
import { changeLog } from '../log/log-changes.js';
import { LogSwitch } from '../log/log-switch.js';
import { memberKeysOf } from '../members/member-keys.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { cancelJoin, MEMBERSHIP_MS } from './failed-joins.js';
import { whyUnreachable } from './reachability.js';
import { farewellTo } from '../log/farewell.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';

/** The cluster's side of a join. Any member can run it. */
@Injectable()
export class ClusterAdmission {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @ServerCertificate private readonly shown: ServerCertificate,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(LogSwitch) private readonly logs: LogSwitch,
  ) {}

  /**
   * Reports all problems together.
   * @param fingerprint Of the certificate that the applicant shows.
   * @param nowMs The time by which its token expires.
   * @throws Fault `forbidden` without a valid token
   */
  async examine(application: Application, fingerprint: string, nowMs: number): Promise<Examination> {
    const found = await this.store.read((view) => {
      this.checkApplicant(view, application, fingerprint, nowMs);
      return {
        problems: this.problemsOf(view, application, fingerprint),
        keys: memberKeysOf(view, this.thisMember),
        pools: listStoragePools(view, this.thisMember.id).map(({ name, driver }) => ({ name, driver })),
        networks: listNetworks(view, this.thisMember.name, undefined).map(({ name, type }) => ({ name, type })),
        members: this.membersOf(view),
        ...(application.isWitness ? { keys: [], pools: [], networks: [] } : {}),
      };
    });
    const databaseBytes = await this.logs.databaseBytes();
    const unreachable = application.isListening ? await this.callBack(application) : [];
    return { ...found, databaseBytes, problems: [...found.problems, ...unreachable] };
  }

  /**
   * The first half of a join: adds the server to the log as a learner, hidden from everything else. It makes itself a member when it has
   * caught up (`completeJoin`). The token stays valid until then.
   */
  async admit(application: Application, fingerprint: string, nowMs: number): Promise<Admission> {
    const { name, address, raftAddress, member, certificate, arch, schema, apiExtensions, isWitness } = application;
    if (fingerprintOfPem(certificate) !== fingerprint) throw new Fault('forbidden', 'The certificate does not match the join request');
    const former = await this.store.read((view) => {
      this.checkApplicant(view, application, fingerprint, nowMs);
      return listNodes(view).filter((node) => isSuperseded(node, name, fingerprint));
    });
    for (const node of former) await cancelJoin(this.store, node);
    const identity = { member, raftAddress, fingerprint, certificate };
    const nodeId = await this.store.transaction(async (tx) => {
      this.checkApplicant(tx, application, fingerprint, nowMs);
      const problems = this.problemsOf(tx, application, fingerprint);
      if (problems.length > 0) throw new Fault('conflict', problems.join('; '));
      return insertJoiningNode(tx, { name, address, arch, schema, apiExtensions, identity, isWitness });
    });
    try {
      await this.store.log.setPeers(this.store.readNow(peersOf), this.store.readNow(listFormerNodes).map(farewellTo));
      await changeLog(this.store.log, { kind: 'add-learner', member }, AbortSignal.timeout(MEMBERSHIP_MS));
    } catch (error) {
      await this.withdraw(member, fingerprint);
      throw error;
    }
    const { certificate: shared, key } = this.shown;
    return {
      nodeId,
      cluster: this.store.cluster,
      peers: this.store.readNow(peersOf),
      certificate: shared,
      key,
      etcd: this.logs.etcdAccess(),
    };
  }

  /** For a server that does not know the outcome of its join. Unless it is a member already, this cancels the join for good. */
  async withdraw(member: string, fingerprint: string): Promise<{ readonly isMember: boolean }> {
    const node = await this.store.read((view) => findNodeOfMember(view, member));
    if (node === undefined) return { isMember: false };
    if (node.identity?.fingerprint !== fingerprint) throw new Fault('forbidden', 'not authorized');
    return { isMember: !(await cancelJoin(this.store, node)) };
  }

  private problemsOf(view: View, application: Application, fingerprint: string): string[] {
    const pools = listStoragePools(view, this.thisMember.id);
    const own = daemonVolumeProblems(this.thisMember.name, this.local.config(), pools);
    return [...problemsOf(view, application, fingerprint, clock.nowMs()), ...own];
  }

  private checkApplicant(view: View, { secret, name }: Application, fingerprint: string, nowMs: number): void {
    if (!this.thisMember.isClustered) throw invalid('This server is not clustered', coded('not-clustered'));
    if (secret === '') checkJoinToken(findJoinTokenOf(view, fingerprint), name, nowMs);
    else requireJoinToken(view, { secret, name }, nowMs);
  }

  private membersOf(view: View): Examination['members'] {
    return listNodes(view)
      .filter((node) => node.state !== 'pending' && this.peers.isReachable(node))
      .map(({ name, address, identity }) => ({ name, address, raftAddress: this.logs.isOnEtcd ? '' : (identity?.raftAddress ?? '') }));
  }

  private async callBack({ address, raftAddress }: Application): Promise<string[]> {
    const problems = await Promise.all(
      (this.logs.isOnEtcd ? [address] : [address, raftAddress]).map(async (each) => {
        const problem = await whyUnreachable(each);
        return problem === undefined ? [] : [`Member ${this.thisMember.name} cannot reach this server at ${each}: ${problem}`];
      }),
    );
    return problems.flat();
  }
}
