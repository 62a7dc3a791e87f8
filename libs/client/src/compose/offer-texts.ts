/** How a plan shows the routes that it offers. */
import { routeName, withPort } from '@incus/api/ingress/route-config.js';
import { givenOptions, ROUTE_OPTIONS } from '@incus/api/ingress/route-options.js';
import type { Described, RouteOffer } from './described.js';

export const OFFER_CAVEAT =
  'A route without "allow" is open to all who reach the server. Protection that is configured outside this file does not apply';

function optionTexts({ options = {} }: RouteOffer): string[] {
  return givenOptions(options).map((name) => {
    const { type } = ROUTE_OPTIONS[name];
    if (type === 'bool') return name;
    return `${name}=${type === 'lines' ? options[name]?.replace(/:.*/g, '').replaceAll('\n', ',') : options[name]}`;
  });
}

export const offerTexts = ({ object, offers = [] }: Described): string[] =>
  offers.map((offer) => {
    const options = optionTexts(offer).join(' ');
    const route = `${routeName(offer)} -> ${withPort(object.name, offer.port)}${options && ` (${options})`}, from ${offer.source}`;
    return offer.difference === undefined ? route : `${route}. ${offer.difference}`;
  });

/** The plan is refused until these offers are accepted, because the proxy has the ports. */
export const needsOffers = ({ offers = [] }: Described): boolean => offers.some(({ replaces }) => replaces !== undefined);
