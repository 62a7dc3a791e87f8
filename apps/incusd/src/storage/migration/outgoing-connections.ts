/** The daemon connects from the host's network. A client of a restricted project does not get to choose where to. */
import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { imageServerAllowed, isRestrictedProject, unverifiedDownloadsAllowed } from '@incus/api/projects/project-restrictions.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { nodeOfOperation } from '../../core/member/operation-id.js';
import type { DialledOperation } from './migration-link.js';

/**
 * The other end of a migration, as a project may connect to it. Copies between the members of a cluster are migrations too: for a
 * restricted project the daemon then connects to the member's cluster address, whichever address the client names.
 *
 * @param mode `pull`: this server is the target. `push`: it is the source.
 * @param fingerprint Of the certificate that this server, and every member of its cluster, shows.
 * @throws Fault `forbidden`
 */
export function allowedPeer(
  view: View,
  project: string,
  mode: 'pull' | 'push',
  named: DialledOperation,
  fingerprint: string,
): DialledOperation {
  if (!isRestrictedProject(getProject(view, project).config)) return named;
  const id = named.url.slice(named.url.lastIndexOf('/') + 1);
  const member = named.fingerprint === fingerprint ? findNodeById(view, nodeOfOperation(id) ?? 0) : undefined;
  if (member?.identity !== undefined) return { ...named, url: `https://${member.address}/1.0/operations/${id}` };
  throw new Fault('forbidden', `Restricted projects aren't allowed to use ${mode} mode migration. Use --mode=relay`);
}

/** A restricted project uploads backups only to the servers that it may push images to by name. @throws Fault `forbidden` */
export function requireBackupTarget(view: View, project: string, url: string): void {
  const { config } = getProject(view, project);
  const { host } = new URL(url);
  if (unverifiedDownloadsAllowed(config) && imageServerAllowed(config, host)) return;
  throw new Fault('forbidden', `Backup target ${quote(host)} isn't allowed in this project: it is not in restricted.images.servers`);
}
