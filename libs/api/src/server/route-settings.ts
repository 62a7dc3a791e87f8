import { quote } from '../values/go-text.js';
import type { ServerConfigValues } from './server-config.js';
import { hasFormerOpenFgaKeys, openFgaSettings } from './openfga-settings.js';

/** `other`: API tokens, and logins by link or passkey of `user/NAME` and of root. Other `admin/NAME` logins are `unix`. */
export const CLIENT_CLASSES = ['unix', 'tls', 'tls-restricted', 'oidc', 'other'] as const;
export type ClientClass = (typeof CLIENT_CLASSES)[number];

export type Route = 'allow' | 'deny' | 'groups' | 'openfga' | 'scriptlet' | 'tls';

interface Routed {
  /** Undefined: no key applies. */
  readonly route: Route | undefined;
  /** Set if the route is `deny`. */
  readonly refusal?: string;
}

export type Routes = Readonly<Record<ClientClass, Routed>>;

const DEFAULT_KEY = 'authorization.client.default';
const NOUNS: Readonly<Record<ClientClass, string>> = {
  unix: 'Local users other than root',
  tls: 'Client certificates',
  'tls-restricted': 'Restricted client certificates',
  oidc: 'OIDC users',
  other: 'Tokens and browser logins',
};

export const routesOf = (config: ServerConfigValues): Routes =>
  Object.fromEntries(CLIENT_CLASSES.map((kind) => [kind, routeOf(config, kind)])) as Routes;

/** A route to an authorizer that is not configured denies. */
export function routeOf(config: ServerConfigValues, kind: ClientClass): Routed {
  const own = kind === 'other' ? DEFAULT_KEY : (`authorization.client.${kind}` as const);
  const key = config.text(own) === '' ? DEFAULT_KEY : own;
  const route = (config.text(key) || undefined) as Route | undefined;
  // Anybody may be able to get an account at the issuer, so only their own key gives OIDC users full access.
  if (kind === 'oidc' && key === DEFAULT_KEY && (route === undefined || route === 'allow'))
    return { route: route === undefined && openFgaSettings(config) !== undefined ? undefined : 'groups' };
  if (route === undefined || (kind === 'other' && route !== 'deny')) return { route: undefined };
  const obstacle = obstacleOf(config, kind, route);
  return obstacle === undefined
    ? { route }
    : { route: 'deny', refusal: `${NOUNS[kind]} have no access: ${key} is ${quote(route)}${obstacle}` };
}

function obstacleOf(config: ServerConfigValues, kind: ClientClass, route: Route): string | undefined {
  if (route === 'scriptlet' && config.text('authorization.scriptlet') === '') return ', and authorization.scriptlet is not set';
  if (route === 'openfga' && kind === 'unix') return ', which knows no local users';
  if (route === 'openfga' && openFgaSettings(config) === undefined) return ', and OpenFGA is not configured';
  return route === 'deny' ? '' : undefined;
}

/** Release 0.1.0 asked OpenFGA for every OIDC user who was not denied. A configuration with its keys keeps that meaning. */
export function sendsOidcToOpenFga(config: ServerConfigValues): boolean {
  const { route } = routeOf(config, 'oidc');
  if (route === 'deny' || openFgaSettings(config) === undefined) return false;
  return hasFormerOpenFgaKeys(config) || route === undefined || route === 'openfga';
}

/** For upgrades and takeovers: whether the accounts of an issuer, which Incus takes for administrators, have only the roles of groups here. */
export function oidcFallsBackToGroups(config: ServerConfigValues): boolean {
  if (config.text('oidc.issuer') === '' || config.text('authorization.client.oidc') !== '') return false;
  return routeOf(config, 'oidc').route === 'groups' && !sendsOidcToOpenFga(config);
}
