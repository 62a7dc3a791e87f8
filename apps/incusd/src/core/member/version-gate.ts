import { Fault, invalid } from '@incus/base/fault.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { releaseOfSchema } from '@incus/api/server/release.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { CallName } from './internal-calls.js';
import type { NewerFeature, NewerLists } from './newer-features.js';

type Declared = Pick<NodeRecord, 'name' | 'schema'>;

/** Keeps what a release has added unused until the cluster's version has reached that release. Until then a member can go back. */
export class VersionGate<Feature extends string = NewerFeature> {
  /**
   * @param applied The cluster's version: the schema version of its database.
   * @param others The other members, with the schema versions that they have declared.
   */
  constructor(
    private readonly newer: NewerLists<Feature>,
    private readonly applied: () => number,
    private readonly others: () => readonly Declared[],
  ) {}

  has(feature: Feature): boolean {
    return this.applied() >= this.newer.features[feature];
  }

  /** @param action Follows "Cannot", such as `add a witness`. @throws Fault `invalid` that names the members to upgrade */
  require(feature: Feature, action: string): void {
    this.requireSchema(this.newer.features[feature], action);
  }

  /**
   * @param before The configuration of any object, as is `after`. What it has already stays.
   * @param devices With the `type` of the instance that has them; a profile has none.
   * @throws Fault as {@link require}
   */
  requireSettings(
    before: ConfigMap,
    after: ConfigMap,
    devices: { readonly before: DevicesMap; readonly after: DevicesMap; readonly type?: string | undefined } = { before: {}, after: {} },
  ): void {
    const applied = this.applied();
    for (const [uses, schema] of this.newer.settings) {
      if (applied >= schema) continue;
      const had = uses({ config: before, devices: devices.before, type: devices.type });
      const added = uses({ config: after, devices: devices.after, type: devices.type }).find((name) => !had.includes(name));
      if (added !== undefined) this.requireSchema(schema, `set ${added}`);
    }
  }

  /** For a feature that concerns one member alone: whether its release has it. */
  hasOn(member: Declared, feature: Feature): boolean {
    return Math.max(member.schema, this.applied()) >= this.newer.features[feature];
  }

  /** Whether the member's release answers an internal call. */
  answers(member: Declared, call: CallName): boolean {
    return Math.max(member.schema, this.applied()) >= (this.newer.calls[call] ?? 0);
  }

  /** @throws Fault `not-found`, which the member itself would answer, but with its name and the remedy */
  requireCall(member: Declared, call: CallName): void {
    if (this.answers(member, call)) return;
    const needed = releaseOfSchema(this.newer.calls[call] ?? 0);
    throw new Fault('not-found', `Member ${quote(member.name)} runs version ${releaseOfSchema(member.schema)}. Upgrade it to ${needed}`);
  }

  private requireSchema(schema: number, action: string): void {
    if (this.applied() >= schema) return;
    const older = this.others().filter((member) => member.schema < schema);
    const names = older.map(({ name }) => quote(name)).join(', ');
    const remedy =
      older.length === 0
        ? 'the upgrade is not finalized. Run "incus cluster upgrade --finalize" first'
        : `${older.length === 1 ? `member ${names} runs` : `members ${names} run`} an older one. Finish the upgrade first`;
    throw invalid(`Cannot ${action}: it needs version ${releaseOfSchema(schema)}, and ${remedy}`);
  }
}
