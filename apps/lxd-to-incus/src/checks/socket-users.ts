import { readFileSync } from 'node:fs';
import { change, type Finding } from '@incus/db/takeover/finding.js';
import type { SourceServer } from '../host/source-server.js';

/** Members of this group use our socket. */
const OWN_GROUP = 'incus-admin';

/** Finds users of the source's socket who are not in the group of ours. */
export function socketUsers(kind: SourceServer['kind'], groups = readFileSync('/etc/group', 'utf8')): Finding[] {
  const membersOf = (group: string): string[] => new RegExp(`^${group}:[^:]*:\\d+:(.+)$`, 'm').exec(groups)?.[1]?.split(',') ?? [];
  const former = kind === 'lxd' ? 'lxd' : 'incus';
  const own = membersOf(OWN_GROUP);
  const missing = membersOf(former).filter((user) => !own.includes(user));
  if (missing.length === 0) return [];
  const advice = missing.map((user) => `"usermod -aG ${OWN_GROUP} ${user}"`).join(', ');
  return [
    kind === 'lxd'
      ? change(`group "lxd"`, `is called "${OWN_GROUP}" here`, `Add its users afterwards, with ${advice}`)
      : change(
          `group "incus"`,
          `has no restricted access here, for ${missing.join(', ')}`,
          `Give full access with ${advice}, or a restricted certificate`,
        ),
  ];
}
