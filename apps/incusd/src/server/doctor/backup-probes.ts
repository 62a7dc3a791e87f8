import { Fault } from '@incus/base/fault.js';
import { failure, ok, type Probes } from '@incus/drivers/host/checks/host-check.js';
import { findRestic } from '@incus/drivers/restic/restic-program.js';

/** For a server that has a backup repository. @param sidecar The helper program, beside which the packages put restic. */
export const backupProbes = (sidecar: string): Probes => ({
  restic: async () => {
    try {
      const { path, version } = await findRestic(sidecar);
      return ok(`${path}, version ${version}`);
    } catch (error) {
      if (!(error instanceof Fault) || error.kind !== 'unavailable') throw error;
      const adviceAt = error.message.lastIndexOf('. ');
      return failure(error.message.slice(0, adviceAt), error.message.slice(adviceAt + 2));
    }
  },
});
