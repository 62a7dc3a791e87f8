import { findNetworkById } from '@incus/db/repositories/networks/networks.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { View } from '@incus/db/store/store.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';

const KEY = 'network.hwaddr_pattern';

/** The pattern for MAC addresses in a project: the project's own, else the server's. Undefined means the default pattern. */
export const macPatternOf = (view: View, project: string): string | undefined =>
  getProject(view, project).config[KEY] || readServerConfig(view)[KEY] || undefined;

export const macPatternOfNetwork = (view: View, id: number): string | undefined =>
  macPatternOf(view, findNetworkById(view, '', id)?.project ?? DEFAULT_PROJECT);
