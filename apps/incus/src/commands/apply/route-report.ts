/** What an apply says about routes. */
import { type Fault, invalid, messageOf } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import type { ApplyPlan } from '@incus/api/server/apply.js';
import { type Described, planFault } from '@incus/client/compose/described.js';
import { needsOffers, OFFER_CAVEAT, offerTexts } from '@incus/client/compose/offer-texts.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { Routes } from '@incus/client/resources/routes.js';
import { boolFlag } from '../../cli/flags.js';
import { withLocalTimes } from '../../output/dates.js';
import { printErrorLine, printLine, printWarning } from '../../output/stdio.js';
import { routeProblems } from './route-problems.js';

export const ROUTE_FLAGS = {
  'accept-routes': boolFlag('Add the routes that the plan offers, for Traefik labels and the ports 80 and 443'),
};

export const warnOfProxyOff = (): void =>
  printWarning('No route answers, because the proxy is off. An administrator turns it on with: incus config set ingress.address=::');

export function printOffers(described: readonly Described[]): void {
  const offers = described.flatMap(offerTexts);
  for (const offer of offers) printErrorLine(`Offered route: ${offer}`);
  if (offers.length > 0) printErrorLine(`To accept, run this again with --accept-routes. ${OFFER_CAVEAT}`);
}

/** The errors of a plan. Those about the ports of the proxy come with the routes that replace them. */
export function refusalOf({ errors }: ApplyPlan, described: readonly Described[]): Fault {
  const fault = planFault(errors, described);
  if (!described.some(needsOffers)) return fault;
  const offers = described.flatMap(offerTexts).map((offer) => `Offered route: ${offer}`);
  const remedy = because('choice-required', '', { label: 'Use these routes instead of the ports', flag: '--accept-routes' });
  return invalid([fault.message, ...offers, OFFER_CAVEAT].join('\n'), remedy);
}

export async function printUrls(client: IncusClient, { routes = [], proxy_off }: ApplyPlan): Promise<void> {
  const urls = new Set(routes.map(({ url }) => url));
  for (const url of urls) printLine(`URL: ${url}`);
  if (proxy_off) return warnOfProxyOff();
  if (urls.size === 0) return;
  try {
    const allProjects = routes.some(({ project }) => project !== (client.project || 'default'));
    const lines = await routeProblems(async () => (await new Routes(client).list({ allProjects })).filter(({ url }) => urls.has(url)));
    for (const line of lines) printErrorLine(withLocalTimes(line));
    if (lines.length > 0) printErrorLine('"incus route list" shows the status of the routes');
  } catch (error) {
    printWarning(`Could not read the status of the routes: ${messageOf(error)}`);
  }
}
