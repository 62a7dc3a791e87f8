/** What the middleware of a Traefik router does, as the options of a route. What is not understood counts as a protection. */
import { isAddressOrSubnet, type RouteOptions } from '@incus/api/ingress/route-options.js';
import { listItemsOf } from '@incus/api/ingress/value-parts.js';
import { quote } from '@incus/api/values/go-text.js';
import { given } from '../known-keys.js';
import type { Router } from './router.js';
import { responseHeaders, unknownHeaderOption } from './traefik-headers.js';
import type { TraefikOptions } from './traefik-options.js';
import { isSimpleRedirect, redirectOf } from './traefik-redirect.js';
import type { Match } from './traefik-rule.js';

/** Also ends a chain that includes itself. */
const MIDDLEWARE_MAX = 50;

const withoutSlash = (path: string): string => path.replace(/\/$/, '');

export class TraefikMiddleware {
  allow: Router['allow'];
  login: Router['login'];
  restriction: Router['restriction'];
  redirectsToHttps = false;
  private readonly headers = new Map<string, string>();
  private prefixes: readonly string[] | undefined;
  private redirect: TraefikOptions | undefined;
  private count = 0;

  /** @param definitions The middleware in the labels of each service. Any of them can define one. */
  constructor(
    names: readonly string[],
    private readonly definitions: readonly TraefikOptions[],
  ) {
    for (const name of names) this.add(name);
  }

  /** @returns The options for the requests of a match, or why a route cannot treat them so */
  optionsFor({ host, path }: Match, scheme: 'http' | 'https'): RouteOptions | string {
    const start = withoutSlash(path);
    const target = this.redirect === undefined || host === '' ? '' : redirectOf(this.redirect, `${scheme}://${host}${start}`);
    const prefix = this.prefixes?.map(withoutSlash).find((one) => start.startsWith(one) || one.startsWith(start));
    if (target === undefined || (target !== '' && prefix !== undefined)) return 'its redirect does not just keep the path';
    if (prefix !== undefined && prefix !== start) return `it strips ${quote(prefix)}, which is not the path of its rule`;
    return given({
      allow: this.allow,
      redirect: target,
      strip_path: Boolean(prefix) && 'true',
      headers: [...this.headers].map((header) => header.join(': ').trim()).join('\n'),
    });
  }

  private add(name: string): void {
    const found = this.definitions.map((all) => all.below(name)).filter(({ keys }) => keys.length > 0);
    const [definition] = found;
    const [type = '', ...others] = definition?.names ?? [];
    const isClear = definition !== undefined && others.length === 0 && found.every((one) => one.equals(definition));
    const lack = isClear && ++this.count <= MIDDLEWARE_MAX ? this.read(name, type, definition.below(type)) : '';
    if (lack !== undefined) this.restriction ??= `it has the middleware ${quote(name)}${lack}`;
  }

  /** @returns Undefined if a route can do the same. Otherwise the end of the sentence that names the middleware */
  private read(name: string, type: string, options: TraefikOptions): string | undefined {
    const otherThan = (...known: string[]): string | undefined => withOption(options.keys.find((key) => !known.includes(key)));
    switch (type) {
      case 'chain':
        for (const inner of options.references('middlewares')) this.add(inner);
        return otherThan('middlewares');
      case 'ipallowlist':
      case 'ipwhitelist':
        return otherThan('sourcerange', 'rejectstatuscode') ?? this.readVisitors(listItemsOf(options.get('sourcerange')));
      case 'basicauth':
        this.login ??= { middleware: name, user: /^([\w.@-]+):/.exec(options.get('users'))?.[1] ?? 'USER' };
        // With `headerField`, the backend trusts a header that a visitor could then send.
        return otherThan('users', 'usersfile', 'realm', 'removeheader');
      case 'headers':
        // The first middleware is the last to see the response.
        for (const [header, value] of new Map(responseHeaders(options))) if (!this.headers.has(header)) this.headers.set(header, value);
        return withOption(unknownHeaderOption(options));
      case 'stripprefix':
        if (this.prefixes !== undefined) return ', which strips a second prefix';
        this.prefixes = listItemsOf(options.get('prefixes'));
        return otherThan('prefixes', 'forceslash');
      case 'redirectscheme':
        this.redirectsToHttps = true;
        return options.get('scheme') === 'https' ? undefined : '';
      case 'redirectregex':
        if (this.redirect !== undefined || !isSimpleRedirect(options)) return ', which is not one redirect of whole hosts';
        this.redirect = options;
        return otherThan('regex', 'replacement', 'permanent');
      default:
        return '';
    }
  }

  private readVisitors(ranges: readonly string[]): string | undefined {
    if (ranges.length === 0 || !ranges.every(isAddressOrSubnet)) return ', whose sourceRange is not a list of addresses and subnets';
    if (this.allow !== undefined && this.allow !== ranges.join()) return ', which is a second list of addresses';
    this.allow = ranges.join();
    return undefined;
  }
}

const withOption = (key: string | undefined): string | undefined => key && ` with the option ${quote(key)}`;
