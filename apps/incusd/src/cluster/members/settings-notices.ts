/** Tells the operator what a member loses by its removal, with the commands that restore it. */
import { shellCommand } from '@incus/base/shell-command.js';
import { quote } from '@incus/api/values/go-text.js';
import type { GroupRole } from '@incus/db/repositories/access/auth-groups.repository.js';
import { instancesAwayFrom } from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { MemberSettings, SkippedGroups } from '@incus/db/transfer/member-settings.js';
import { WITNESS_ROLE } from '@incus/api/cluster/witness.js';

const incus = (...words: readonly string[]): string => `  ${shellCommand('incus', ...words)}`;
const section = (heading: string, commands: readonly string[]): string[] => (commands.length === 0 ? [] : [heading, ...commands]);

const grantCommand = ({ group, role, type, name, project }: GroupRole): string =>
  incus('auth', 'role', 'add', group, role, `${type}/${name}`, '--project', project);

function settingCommands({ name, description, failureDomain, roles, groups, config }: MemberSettings): string[] {
  const properties = [
    ...(description === '' ? [] : [`description=${description}`]),
    ...(failureDomain === 'default' ? [] : [`failure_domain=${failureDomain}`]),
  ];
  const added = roles.filter((role) => role !== WITNESS_ROLE);
  const keys = Object.entries(config).map(([key, value]) => `${key}=${value}`);
  return [
    ...(properties.length === 0 ? [] : [incus('cluster', 'set', name, '--property', ...properties)]),
    ...(keys.length === 0 ? [] : [incus('cluster', 'set', name, ...keys)]),
    ...(added.length === 0 ? [] : [incus('cluster', 'role', 'add', name, added.join())]),
    ...(groups.every((group) => group === 'default') ? [] : [incus('cluster', 'group', 'assign', name, groups.join())]),
  ];
}

/** After a forced removal. @param settings As the cluster had them at that moment. */
export const removalNotices = (settings: MemberSettings): string[] => [
  ...section(
    `The settings of member ${quote(settings.name)} were removed with it. If the server joins again, it brings back those that it last knew. These commands set the current ones:`,
    settingCommands(settings),
  ),
  ...section(
    'Roles on its instances, volumes and images were removed too. If the server joins again, these commands grant them again:',
    settings.grants.map(grantCommand),
  ),
];

/** When a removed member leaves. The join repeats them, but the stock client does not show that. */
export const leaveNotices = ({ groups, grants }: MemberSettings): string[] => [
  ...(groups.every((group) => group === 'default')
    ? []
    : [
        `If this server joins again, it returns to its cluster groups (${groups.join(', ')}), except for those that restricted projects may use`,
      ]),
  ...section(
    'Roles on its instances, volumes and images do not return by themselves. After the join, run the commands that are still right:',
    grants.map(grantCommand),
  ),
];

/** After a join of a former member. */
export const rejoinNotices = (view: View, node: NodeRecord, former: MemberSettings, { missing, restricted }: SkippedGroups): string[] => [
  ...missing.map((group) => `Member ${quote(node.name)} was in cluster group ${quote(group)}, which no longer exists`),
  ...section(
    `Member ${quote(node.name)} was not added to its cluster groups that restricted projects may use. To add it:`,
    restricted.map((group) => incus('cluster', 'group', 'add', node.name, group)),
  ),
  ...section(
    'Roles on the instances, volumes and images of this server were not granted again: its copy of them may be out of date. Run the commands that are still right:',
    former.grants.map(grantCommand),
  ),
  ...section(
    'Instances that left this server in an evacuation are still on other members. To move them back:',
    instancesAwayFrom(view, node.id).length === 0 ? [] : [incus('cluster', 'restore', node.name)],
  ),
];
