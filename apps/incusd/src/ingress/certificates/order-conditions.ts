import { within } from '@incus/base/within.js';
import { NO_LEGO } from '@incus/drivers/acme/lego.js';
import { stat } from '@incus/drivers/host/lanes/files.js';
import { nameLookups } from '@incus/drivers/host/network/name-lookups.js';
import { findProgram } from '@incus/drivers/host/programs/find-program.js';
import type { DueOrder } from './order-plan.js';

const LOOKUP_MS = 2_000;
const ADDRESSES_MAX = 16;
export const NO_ADDRESS = 'no address';

/** What an order depends on outside the database. It never prevents one: the CA may see a different DNS than this server. */
export async function conditionsOf({ host, order }: DueOrder): Promise<string> {
  const lego = await findProgram('lego');
  if (lego === undefined) return NO_LEGO;
  // A different build may have the provider. Its size is the same on each member, unlike its time.
  if (order.challenge.type === 'dns') return `DNS-01 by ${lego} of ${(await stat(lego)).size} bytes`;
  const lookup = nameLookups.addressesOf(`${host}.`).then(
    (found) =>
      found
        .map(({ address }) => address)
        .sort()
        .slice(0, ADDRESSES_MAX)
        .join(),
    () => NO_ADDRESS,
  );
  return (await within(LOOKUP_MS, lookup)) ?? NO_ADDRESS;
}
