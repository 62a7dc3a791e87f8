import { ifPresent } from '../../host/files/if-present.js';
import { readFile } from '../../host/lanes/files.js';
import { CREDENTIALS_DIRECTORY } from './credential-files.js';
import { STAGE } from './mount-stage.js';

/**
 * Whether a running container got its mounts from the stage. Every container has the mount of its credentials.
 * @param configFile The `lxc.conf` of its start. A container that was taken over may have none.
 */
export async function hasStagedMounts(configFile: string): Promise<boolean> {
  const config = (await ifPresent(readFile(configFile, 'utf8'))) ?? '';
  const staged = new RegExp(`^lxc\\.mount\\.entry = \\S*/${STAGE}/\\d+ ${CREDENTIALS_DIRECTORY.slice(1)} `, 'm');
  return staged.test(config);
}
