/** A project gets the rights and the quota in the new pool that it has in the old one. */
import { poolAllowed } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { ProjectRecord } from '@incus/db/repositories/projects/projects.repository.js';
import { link } from '../../core/access/caller.js';
import { keysText } from '../../protection/setup/changes.js';
import type { Task } from '../core/task.js';

const ACCESS = 'restricted.storage-pools.access';
const limitOf = (pool: string): string => `limits.disk.pool.${pool}`;

function grantsFor(config: ConfigMap, from: string, to: string): ConfigMap {
  const listed = (config[ACCESS] ?? '').split(',').map((entry) => entry.trim());
  const limit = config[limitOf(from)];
  return {
    ...(listed.includes(from) && !listed.includes(to) ? { [ACCESS]: [...listed, to].join(',') } : {}),
    ...(limit !== undefined && limit !== '0' && config[limitOf(to)] === undefined ? { [limitOf(to)]: limit } : {}),
  };
}

/** For a project that has something in the old pool. */
export function planGrants({ name, config }: ProjectRecord, from: string, to: string): Partial<Task> {
  const grants = grantsFor(config, from, to);
  if (!poolAllowed({ ...config, ...grants }, to)) {
    const show = shellCommand('incus', 'project', 'show', name);
    return { obstacles: [`Project ${quote(name)} may not use pool ${quote(to)}. See ${ACCESS} and ${limitOf(to)} in: ${show}`] };
  }
  if (Object.keys(grants).length === 0) return {};
  const url = link('default', 'projects', name);
  return {
    steps: [
      {
        lines: [`Set ${keysText(grants)} in project ${quote(name)}`],
        make: (run) => run.steps.take({ type: 'edit', url, config: grants, fields: {} }),
      },
    ],
  };
}
