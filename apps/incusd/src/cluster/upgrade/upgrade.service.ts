import { Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { UpgradeMember, UpgradeState } from '@incus/api/cluster/upgrade.js';
import { releaseOfSchema } from '@incus/api/server/release.js';
import { quote } from '@incus/api/values/go-text.js';
import { listNodes, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { waitsForOperator } from '@incus/db/store/schema-upgrade.js';
import type { Store } from '@incus/db/store/store.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { BOOT } from '../../core/member/presence.js';

/** The versions of the cluster and its members, and the schema step that ends an upgrade. */
@Injectable()
export class UpgradeService {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  async state(): Promise<UpgradeState> {
    const { nodes, isManual } = await this.store.read((view) => ({ nodes: listNodes(view), isManual: waitsForOperator(view) }));
    const members = nodes.filter(({ state }) => state !== 'pending').map((node) => this.memberOf(node));
    const schema = this.store.schemaVersion;
    const release = members.find((member) => member.schema === schema)?.release ?? releaseOfSchema(schema);
    return { release, schema, finalize: isManual ? 'manual' : 'auto', members };
  }

  /** Afterwards no member can go back. @throws Fault `invalid` that names the members that block it */
  async finalize(): Promise<void> {
    const { schema, members } = await this.state();
    const newest = Math.max(...members.map((member) => member.schema));
    if (schema >= newest) return;
    const older = members.filter((member) => member.schema < newest);
    if (older.length > 0) throw invalid(`Cannot finalize the upgrade: ${namesOf(older)} must be upgraded first`);
    // It may be down because an operator installs the older version there.
    const away = members.filter((member) => !member.is_serving);
    if (away.length > 0) throw invalid(`Cannot finalize the upgrade: ${namesOf(away)} must be started or removed first`);
    await this.store.finalizeSchema();
    if (this.store.schemaVersion < newest)
      throw invalid('Cannot finalize the upgrade: a member is joining, or has just gone back. Try again');
  }

  private memberOf(node: NodeRecord): UpgradeMember {
    const { self, leader } = this.store.log.status();
    const isSelf = node.id === this.thisMember.id;
    return {
      name: this.thisMember.isClustered ? node.name : '',
      release: this.peers.versionOf(node),
      schema: isSelf ? this.store.newestSchema : node.schema,
      is_serving: this.peers.isServing(node),
      is_leader: leader === (isSelf ? self : node.identity?.member),
      boot: isSelf ? BOOT : (this.peers.presenceOf(node)?.boot ?? ''),
    };
  }
}

const namesOf = (members: readonly UpgradeMember[]): string =>
  `${members.length === 1 ? 'member' : 'members'} ${members.map(({ name }) => quote(name)).join(', ')}`;
