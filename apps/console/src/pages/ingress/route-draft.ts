/** What the dialog of a route holds, and the options that it stands for. */
import { DEFAULT_HOST, formatRoutes, isPassthrough, type RouteSpec } from '@incus/api/ingress/route-config.js';
import {
  flagNameOf,
  givenOptions,
  ROUTE_OPTION_NAMES,
  ROUTE_OPTIONS,
  type RouteOptionName,
  type RouteOptions,
} from '@incus/api/ingress/route-options.js';
import { NO_PASSWORD, routeUsersOf } from '@incus/api/ingress/route-passwords.js';
import { fitsRoute, type RouteOwner } from '@incus/api/ingress/route-rules.js';
import { linesOf } from '@incus/api/ingress/value-parts.js';
import { parseTypedRoute } from '@incus/client/typed-route.js';
import { withoutEmpty } from '../../text/commands.js';

export type RouteKind = 'serve' | 'redirect' | 'passthrough';

export interface DraftUser {
  readonly name: string;
  readonly typed: string;
  /** It stays unless a password is typed. Empty for a new user. */
  readonly stored: string;
}

export interface RouteDraft {
  readonly text: string;
  readonly kind: RouteKind;
  /** Also those that do not fit the kind, so that they return with it. `passthrough` does not count, and `password` only as `none`. */
  readonly options: RouteOptions;
  readonly users: readonly DraftUser[];
}

export const NEW_DRAFT: RouteDraft = { text: '', kind: 'serve', options: {}, users: [] };

export function draftOf(route: RouteSpec): RouteDraft {
  const { options = {} } = route;
  return {
    text: formatRoutes([route]),
    kind: isPassthrough(route) ? 'passthrough' : options.redirect ? 'redirect' : 'serve',
    options,
    users: routeUsersOf(options.password).map(({ name, secret }) => ({ name, typed: '', stored: secret })),
  };
}

/** As far as the text can be read yet. */
export function placeOf({ text }: RouteDraft): Pick<RouteSpec, 'host' | 'path'> {
  const route = parseTypedRoute(text);
  return typeof route === 'string' ? { host: '', path: '/' } : route;
}

export const kindOf = (draft: RouteDraft): RouteKind => (placeOf(draft).host === DEFAULT_HOST ? 'passthrough' : draft.kind);

/** The options that have a field. The kind stands for `passthrough`. */
export function offeredOptions(draft: RouteDraft, owner: RouteOwner): RouteOptionName[] {
  const kind = kindOf(draft);
  const options = { to: draft.options.to?.trim() ?? '', backend: draft.options.backend ?? '', ...(kind !== 'serve' && { [kind]: 'true' }) };
  return ROUTE_OPTION_NAMES.filter(
    (name) =>
      name !== 'passthrough' && (name !== 'redirect' || kind === 'redirect') && fitsRoute(name, { ...placeOf(draft), options }, owner),
  );
}

/** Typed passwords are still in the clear. */
export function optionsOf(draft: RouteDraft, owner: RouteOwner): RouteOptions {
  const users = draft.users.map(({ name, typed, stored }) => `${name}:${typed || stored}`).join('\n');
  const password = users === '' && draft.options.password === NO_PASSWORD ? NO_PASSWORD : users;
  const valueOf = (name: RouteOptionName): string | undefined => (name === 'password' ? password : draft.options[name]?.trim());
  const isPassed = draft.kind === 'passthrough' && placeOf(draft).host !== DEFAULT_HOST;
  return withoutEmpty({
    ...Object.fromEntries(offeredOptions(draft, owner).map((name) => [name, valueOf(name)])),
    passthrough: isPassed ? 'true' : '',
  });
}

/** An empty value removes its option. */
export function changedOptions(before: RouteOptions, after: RouteOptions): RouteOptions {
  const names = givenOptions({ ...before, ...after }).filter((name) => before[name] !== after[name]);
  return Object.fromEntries(names.map((name) => [name, after[name] ?? '']));
}

/** For a route that exists. Its other users stay. @param stored Its option `password`. */
export function withStoredUsers(options: RouteOptions, stored: string | undefined): RouteOptions {
  const added = routeUsersOf(options.password);
  if (added.length === 0) return options;
  const staying = routeUsersOf(stored).filter(({ name }) => !added.some((user) => user.name === name));
  return { ...options, password: [...staying, ...added].map(({ name, secret }) => `${name}:${secret}`).join('\n') };
}

/** For `incus route add`, which asks for the password of each user. */
export const optionFlags = (options: RouteOptions): string[] =>
  ROUTE_OPTION_NAMES.flatMap((name) => {
    const value = options[name];
    const flag = `--${flagNameOf(name)}`;
    if (value === undefined) return [];
    if (ROUTE_OPTIONS[name].type === 'bool') return value === '' ? `${flag}=false` : flag;
    const items = name === 'password' && value !== NO_PASSWORD ? routeUsersOf(value).map((user) => user.name) : linesOf(value);
    return (items.length === 0 ? [''] : items).map((item) => `${flag}=${item}`);
  });
