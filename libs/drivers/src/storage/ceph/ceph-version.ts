import { type OnProblem, runIfInstalled } from '../programs/programs.js';

let running: Promise<string | undefined> | undefined;

/** The version of Ceph's tools, if they are installed. Drivers that load at the same time share one run of `rbd`. */
export function cephVersion(onProblem: OnProblem): Promise<string | undefined> {
  running ??= runIfInstalled(['rbd', '--version'], onProblem)
    .then((result) => /^ceph version (\S+)/.exec(result?.stdout ?? '')?.[1])
    .finally(() => (running = undefined));
  return running;
}
