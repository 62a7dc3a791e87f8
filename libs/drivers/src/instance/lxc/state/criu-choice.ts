import { dirname, join } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import { ifPresent } from '../../../host/files/if-present.js';
import { stat } from '../../../host/lanes/files.js';
import { findProgram } from '../../../host/programs/find-program.js';

/** Exactly one field is set. */
export type ChosenCriu =
  { readonly path: string; readonly obstacle?: undefined } | { readonly path?: undefined; readonly obstacle: string };

/** A trial can also fail because the host is busy. */
const FAILURE_KEPT_MS = 60_000;
const INSTALL = 'Install the package incus-ts-criu';

/** Chooses the first CRIU that saves and restores a container on this host. `criu check` passes also where every dump fails. */
export class CriuChoice {
  private known: { readonly programs: string; readonly chosen: Promise<ChosenCriu>; untilMs: number } | undefined;

  constructor(private readonly sidecarPath: string) {}

  /** @param trial Throws if the program fails it. */
  async choose(trial: (path: string) => Promise<void>): Promise<ChosenCriu> {
    const named = process.env['INCUS_CRIU'];
    const places = named ? [named] : [await findProgram('criu'), join(dirname(this.sidecarPath), 'criu/criu')];
    const found = await Promise.all(places.map(async (path) => ({ path, changedMs: path && (await ifPresent(stat(path)))?.ctimeMs })));
    const programs = JSON.stringify(found);
    if (this.known?.programs === programs && performance.now() < this.known.untilMs) return this.known.chosen;
    const paths = found.flatMap(({ path, changedMs }) => (path && changedMs ? path : []));
    // Trials use one container, so they run one after the other.
    const chosen = Promise.resolve(this.known?.chosen).then(() => firstPassing(paths, trial));
    const known = (this.known = { programs, chosen, untilMs: Number.POSITIVE_INFINITY });
    if ((await chosen).path === undefined) known.untilMs = performance.now() + FAILURE_KEPT_MS;
    return chosen;
  }
}

async function firstPassing(paths: readonly string[], trial: (path: string) => Promise<void>): Promise<ChosenCriu> {
  let obstacle = `CRIU is not installed. ${INSTALL}`;
  for (const path of paths) {
    try {
      await trial(path);
      return { path };
    } catch (error) {
      obstacle = `${path} fails a trial on this host (${messageOf(error)})${path.endsWith('criu/criu') ? '' : `. ${INSTALL}`}`;
    }
  }
  return { obstacle };
}
