import { joinHostPort } from '@incus/base/host-port.js';
import { CONSOLE_TARGET, givenOptions } from '@incus/api/ingress/route-options.js';
import type { Route, RouteCheck } from '@incus/api/ingress/route.js';

export function backendsOf({ backends, options: { redirect, to } = {} }: Route): string[] {
  if (redirect) return [`redirect to ${redirect}`];
  if (to === CONSOLE_TARGET) return [to];
  return backends.map(({ instance, address, port }) => (instance === '' ? joinHostPort(address, port) : `${instance}:${port}`));
}

/** Without the two that {@link backendsOf} shows, and without the values of headers. */
export const optionTexts = ({ options = {} }: Route): string[] =>
  givenOptions(options).flatMap((name) => {
    if (name === 'redirect' || name === 'to') return [];
    return name === 'headers' || options[name] === 'true' ? name : `${name}=${options[name]}`;
  });

/** The checks that are not in order, without those that only wait for a failed proxy. */
export const problemsOf = ({ checks }: Route): RouteCheck[] =>
  Object.values(checks).filter(({ status }) => status !== 'ok' && (status !== 'pending' || checks.proxy.status !== 'failed'));
