import type { ClusterNotices } from '@incus/api/cluster/cluster.js';
import { printErrorLine } from '../../output/stdio.js';

/** Prints what a removal, join or restore left for the operator to do, also with `--quiet`. */
export function printNotices(metadata: ClusterNotices | null | undefined): void {
  for (const line of metadata?.x_notices ?? []) printErrorLine(line);
}
