import { ownRules } from '@incus/drivers/network/firewall/own-rules.js';
import { type Difference, failed, repairable } from './difference.js';

const MESSAGE = 'Its firewall rules were removed';

/** Compares the host's firewall with the rules that this daemon has written. */
export async function compareFirewall(repair: boolean): Promise<Difference[]> {
  try {
    const lost = await ownRules.compare(repair);
    return await Promise.all(
      lost.map(async ({ owner, error }) => {
        const subject = { area: 'firewall', object: owner };
        return error === undefined
          ? repairable(subject, MESSAGE, repair ? async () => undefined : undefined)
          : failed(subject, MESSAGE, error);
      }),
    );
  } catch (error) {
    return [failed({ area: 'firewall', object: 'the firewall' }, 'Its rules cannot be read', error)];
  }
}
