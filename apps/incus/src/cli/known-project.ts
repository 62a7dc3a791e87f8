import { hasStatus } from '@incus/client/api-error.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { quoted } from '../output/go-text.js';

/**
 * For an empty answer: some collections of the API are empty, not missing, in a project that does not exist.
 * @throws Error if the client's project does not exist
 */
export async function requireProject(client: IncusClient): Promise<void> {
  const { project } = client;
  if (project === '' || project === 'default') return;
  await client.get(path`/1.0/projects/${project}`).catch((error: unknown) => {
    if (hasStatus(error, 404)) throw new Error(`Project ${quoted(project)} not found`, { cause: error });
    // A client may have rights to single instances, and none to their project.
    if (!hasStatus(error, 403)) throw error;
  });
}
