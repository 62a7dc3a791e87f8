import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';

/** What all parts of the plan for a member's retirement share. */
export interface Retirement {
  readonly node: NodeRecord;
  /** The servers that are in service, the successor first. They have the groups and roles that the plan gives them. */
  readonly heirs: readonly [NodeRecord, ...NodeRecord[]];
}
