import type { Duplex } from 'node:stream';
import { type CgroupLayout, chargedGroups } from '../../host/kernel/cgroup.js';
import { startFileServer } from '../../host/programs/file-server.js';
import type { SessionProcess, RunningContainer } from './running-container.js';

/**
 * A file server for the container's tree; it ends with the stream, and with the container.
 * @param servers Keeps the server while it runs.
 * @param container Undefined: the instance is stopped, its tree on disk is served.
 */
export async function serveFiles(
  { sidecarPath, cgroups, runDir }: { readonly sidecarPath: string; readonly cgroups: CgroupLayout; readonly runDir: string },
  container: RunningContainer | undefined,
  rootfsPath: string,
  servers: Set<SessionProcess>,
  input: string | undefined,
): Promise<Duplex> {
  const groups = container === undefined ? [] : chargedGroups(cgroups, container.groups);
  const server = await startFileServer(sidecarPath, { path: rootfsPath, seenBy: container?.record.init, groups, runDir, input });
  const lists = container === undefined ? [servers] : [servers, container.sessions];
  for (const list of lists) list.add(server);
  // The client sees a failure as the end of its stream.
  const forget = (): void => lists.forEach((list) => list.delete(server));
  void server.ended.then(forget, forget);
  return server.stream;
}
