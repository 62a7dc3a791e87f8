import { runIfInstalled } from '../programs.js';
import { TreeDriver, type TreeDriverOptions } from '../tree.driver.js';
import { TreeCopier } from '../tree-copy.js';
import { LvmBackEnd } from './lvm-back-end.js';

/** Pools on LVM, with the logical volumes of the stock daemon. */
export class LvmDriver extends TreeDriver {
  /** @param version Of tools, library and kernel driver. */
  constructor(version: string, options: TreeDriverOptions) {
    super(new LvmBackEnd(version, new TreeCopier(options.copier)), options);
  }

  /** Undefined on a machine without the tools, or whose kernel has no device mapper. */
  static async probe(options: TreeDriverOptions): Promise<LvmDriver | undefined> {
    const answer = await runIfInstalled(['lvm', 'version'], options.onProblem);
    const versions = [...(answer?.stdout ?? '').matchAll(/ version:\s+(.+)$/gm)].map(([, version]) => version);
    // Without device mapper there is no version of its driver.
    return versions.length < 3 ? undefined : new LvmDriver(versions.join(' / '), options);
  }
}
