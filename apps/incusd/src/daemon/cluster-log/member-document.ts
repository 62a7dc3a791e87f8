import { z } from 'zod';
import { invalid, messageOf } from '@incus/base/fault.js';
import { parseYaml } from '@incus/base/yaml-document.js';
import { textsOf } from '@incus/base/yaml-node.js';
import { formatYaml } from '@incus/base/yaml-text.js';
import { decode } from '@incus/api/values/decode.js';
import { text } from '@incus/api/values/go-json.schema.js';
import { RAFT_ROLES, type RaftNode } from '@incus/db/local/local-store.js';

/** The members of the log as operators see and edit them: 6.0's document. */
interface MemberDocument {
  readonly members: readonly { readonly id: number; readonly name: string; readonly address: string; readonly role: string }[];
}

const id = z
  .string()
  .regex(/^\d{1,15}$/, 'expected a whole number')
  .transform(Number);
const DocumentSchema: z.ZodType<MemberDocument> = z.object({
  members: z.array(z.object({ id, name: text, address: text, role: text })).default([]),
});

export const renderMembers = (nodes: readonly RaftNode[]): string =>
  formatYaml({
    members: nodes.map(({ id, name, address, role }) => ({ id, ...(name === '' ? {} : { name }), address, role })),
  });

/** The same members, where they are from now on. @throws Fault `invalid` with what is wrong with it. */
export function readMembers(document: string, before: readonly RaftNode[]): RaftNode[] {
  let members: MemberDocument['members'];
  try {
    members = decode(DocumentSchema, textsOf(parseYaml(document)) ?? {}).members;
  } catch (error) {
    throw invalid(`Invalid YAML: ${messageOf(error)}`);
  }
  if (members.length < before.length) throw invalid('Removing cluster members is not supported');
  if (members.length > before.length) throw invalid('Adding cluster members is not supported');
  const after = before.map((old, at) => {
    const member = members[at];
    if (member === undefined || member.id !== old.id) throw invalid('Changing cluster member ID is not supported');
    if (old.name !== '' && member.name !== '' && member.name !== old.name) throw invalid('Changing cluster member name is not supported');
    if (!RAFT_ROLES.some((role) => role === member.role)) throw invalid(`unknown raft role: "${member.role}"`);
    // Each member would write another history into its log: see docs/protection/cluster-recovery.md for what to do instead.
    if (member.role !== old.role)
      throw invalid(
        'Roles cannot be changed offline. To change the number of voters, start the cluster and set cluster.max_voters. If the majority is lost, use "incusd cluster recover-from-quorum-loss"',
      );
    if (!/^(?:\[[0-9a-fA-F:.]+\]|[^:/\s]+):\d{1,5}$/.test(member.address)) throw invalid(`Invalid address "${member.address}"`);
    return { ...old, address: member.address };
  });
  const twice = after.find((one, at) => after.findIndex((other) => other.address === one.address) !== at);
  if (twice !== undefined) throw invalid(`Two members have the same address ${twice.address}`);
  return after;
}
