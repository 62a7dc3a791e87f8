import { Fault, faultFrom, publicMessageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { stat, type Stats } from '@incus/drivers/host/lanes/files.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';

/**
 * Looks at the path of the host that a device names.
 * @returns Undefined only if it is missing: an optional disk on a failing file system must not be left out silently.
 * @throws Fault `invalid` or `unavailable`, naming the device
 */
export const statSource = (device: string, path: string): Promise<Stats | undefined> =>
  ifPresent(stat(path)).catch((cause: unknown) => {
    if (isLaneFault(cause)) throw faultFrom(`Failed to start device ${quote(device)}`, cause);
    const message = `Failed to start device ${quote(device)}: Cannot access its source: ${publicMessageOf(cause)}`;
    throw new Fault('invalid', message, { path }, { cause });
  });
