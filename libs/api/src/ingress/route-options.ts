/** The options of a route. The command line, Compose files, the console and the keys of instances all follow this one table. */
import { parseCidr, parseIp } from '../values/address.js';
import { isTrue, quote } from '../values/go-text.js';
import { type Check, isBool, isPort, oneOf } from '../values/value-checks.js';
import { hashedPasswords, passwordsError } from './route-passwords.js';
import { linesOf, listItemsOf } from './value-parts.js';

export const ROUTE_OPTIONS_EXTENSION = 'x_route_options';

export const BACKEND_PROTOCOLS = ['http', 'https', 'h2c', 'h2'] as const;
export type BackendProtocol = (typeof BACKEND_PROTOCOLS)[number];

/** The value of `to` that stands for the API and the web console of the member that gets the request. */
export const CONSOLE_TARGET = 'console';

/** The value of `backend_ca` for the CAs that the servers trust. */
export const SYSTEM_CAS = 'system';
/** The value of `backend_name` for a certificate that is pinned itself. */
export const ANY_NAME = 'any';

export interface RouteOption {
  /** The items of a `list` are separated by commas, and those of `lines` by line breaks. */
  readonly type: 'bool' | 'text' | 'list' | 'lines';
  readonly label: string;
  readonly about: string;
  /** Gets no empty value: that removes the option. */
  readonly check: Check;
}

const VISITORS_MAX = 64;
const HEADERS_LENGTH_MAX = 3_000;
const REDIRECT_LENGTH_MAX = 500;

/** In `incus route add`, without the dashes. */
export const flagNameOf = (option: RouteOptionName): string => option.replaceAll('_', '-');

export const isAddressOrSubnet = (text: string): boolean => (parseIp(text) ?? parseCidr(text)) !== undefined;

const visitorsError: Check = (value) => {
  const items = listItemsOf(value);
  if (items.length === 0) return 'Name an address, a subnet, "private" or "any"';
  if (items.length > VISITORS_MAX) return `A route can allow at most ${VISITORS_MAX} addresses and subnets`;
  const wrong = items.find((item) => item !== 'private' && item !== 'any' && !isAddressOrSubnet(item));
  return wrong === undefined ? undefined : `${quote(wrong)} is not an address, a subnet, "private" or "any"`;
};

/** An empty value removes the header. */
export function parseHeader(line: string): readonly [name: string, value: string] | undefined {
  const [, name, value = ''] = /^ *([A-Za-z\d][\w-]*):([ -~]*)$/.exec(line) ?? [];
  return name === undefined ? undefined : [name.toLowerCase(), value.trim()];
}

/** They say where a response ends, or how its body is read. */
const FRAMING_HEADERS = /^(connection|content-encoding|content-length|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade)$/;

const headersError: Check = (value) => {
  if (value.length > HEADERS_LENGTH_MAX) return `The headers of a route can have at most ${HEADERS_LENGTH_MAX} characters`;
  for (const line of linesOf(value)) {
    const [name] = parseHeader(line) ?? [];
    if (name === undefined) return `${quote(line)} is not a header: write NAME: VALUE in printable ASCII, one in each line`;
    if (FRAMING_HEADERS.test(name)) return `A route cannot change the header ${quote(name)}`;
  }
  return undefined;
};

export interface Redirect {
  /** Undefined: HTTPS, at the port of routes unless it has its own. */
  readonly scheme: string | undefined;
  readonly host: string;
  readonly port: number | undefined;
  /** Empty, or without a slash at the end. */
  readonly path: string;
}

export function parseRedirect(value: string): Redirect | undefined {
  const match = /^(?:(https?):\/\/)?([a-z\d](?:[a-z\d.-]*[a-z\d])?)(?::(\d{1,5}))?((?:\/[\w.~@+%-]+)*)\/?$/i.exec(value);
  const [, scheme, host, port, path = ''] = (value.length <= REDIRECT_LENGTH_MAX && match) || [];
  if (host === undefined || (port !== undefined && isPort(port) !== undefined)) return undefined;
  return { scheme: scheme?.toLowerCase(), host: host.toLowerCase(), port: port === undefined ? undefined : Number(port), path };
}

const redirectError: Check = (value) =>
  parseRedirect(value) ? undefined : `${quote(value)} is not a host name or a URL without a query, such as example.com`;

const targetError: Check = (value) => {
  const bytes = parseIp(value)?.bytes;
  if (value === CONSOLE_TARGET || bytes?.some((byte) => byte !== 0)) return undefined;
  return `${quote(value)} is not an IP address or "${CONSOLE_TARGET}". The port is that of the route`;
};

const ONE_CERTIFICATE = /^\s*-----BEGIN CERTIFICATE-----[\sA-Za-z\d+/=]{1,8000}-----END CERTIFICATE-----\s*$/;

const authorityError: Check = (value) =>
  value === SYSTEM_CAS || ONE_CERTIFICATE.test(value) ? undefined : `Give one certificate in PEM format, or "${SYSTEM_CAS}"`;

const certifiedNameError: Check = (value) =>
  /^[a-z\d_][a-z\d_.-]{0,252}$/i.test(value) ? undefined : `${quote(value)} is not a host name or "${ANY_NAME}"`;

const portError: Check = (value) => (/^[1-9]\d*$/.test(value) ? isPort(value) : `${quote(value)} is not a port`);

export const ROUTE_OPTIONS = {
  allow: {
    type: 'list',
    label: 'Allowed visitors',
    about: 'Who may visit: addresses, subnets, `private`, or `any`, which also takes no lock from the names above.',
    check: visitorsError,
  },
  password: {
    type: 'lines',
    label: 'Passwords',
    about: 'Visitors must log in with one of these, each as `USER:PASSWORD`. `none` takes no password from the names above.',
    check: passwordsError,
  },
  backend: {
    type: 'text',
    label: 'Protocol of the backend',
    about: 'What the backend speaks: `http`, `https`, or HTTP/2 as `h2c` without TLS and `h2` with it.',
    check: oneOf(...BACKEND_PROTOCOLS),
  },
  redirect: {
    type: 'text',
    label: 'Redirect to',
    about: 'Sends visitors to this host or URL, with the rest of their path.',
    check: redirectError,
  },
  strip_path: { type: 'bool', label: 'Strip the path', about: 'The backend gets requests without the path of the route.', check: isBool },
  headers: {
    type: 'lines',
    label: 'Response headers',
    about: 'Headers of responses, each as `NAME: VALUE`. An empty value removes the header.',
    check: headersError,
  },
  plain_http: { type: 'bool', label: 'Serve plain HTTP too', about: 'Serves HTTP instead of redirecting it to HTTPS.', check: isBool },
  passthrough: {
    type: 'bool',
    label: 'Pass TLS through',
    about: 'The backend gets the TLS connections of the host, and has its own certificate.',
    check: isBool,
  },
  http_port: {
    type: 'text',
    label: 'Port for plain HTTP',
    about: 'With `passthrough`: the port of the backend that gets plain HTTP. Without it, visitors are redirected to HTTPS.',
    check: portError,
  },
  proxy_protocol: {
    type: 'bool',
    label: 'Send the PROXY protocol',
    about: "With `passthrough`: each TLS connection begins with the visitor's address, by version 2 of the PROXY protocol.",
    check: isBool,
  },
  shared: {
    type: 'bool',
    label: 'Share with other stacks',
    about: 'The stack may have this route beside instances that are not its own.',
    check: isBool,
  },
  to: {
    type: 'text',
    label: 'Target',
    about: 'Only for a route of the server: the IP address that gets the requests, or `console`.',
    check: targetError,
  },
  backend_ca: {
    type: 'lines',
    label: 'CA of the target',
    about: 'With `to` and TLS: the certificate in PEM that vouches for the target, or `system`. Without it, the server pins the first one.',
    check: authorityError,
  },
  backend_name: {
    type: 'text',
    label: 'Name of the target',
    about: "With `backend_ca`: the name that the target's certificate must have, or `any`. The default is the host of the route.",
    check: certifiedNameError,
  },
} as const satisfies Readonly<Record<string, RouteOption>>;

export type RouteOptionName = keyof typeof ROUTE_OPTIONS;

/** As text, like the values of keys. */
export type RouteOptions = { readonly [Name in RouteOptionName]?: string };

export const ROUTE_OPTION_NAMES = Object.keys(ROUTE_OPTIONS) as readonly RouteOptionName[];

/** Only a route of the server can have them. */
export const TARGET_OPTIONS = ['to', 'backend_ca', 'backend_name'] as const satisfies readonly RouteOptionName[];

export const isTargetOption = (name: RouteOptionName): boolean => TARGET_OPTIONS.some((one) => one === name);

/** They refuse visitors. */
export const LOCK_OPTIONS = ['allow', 'password'] as const satisfies readonly RouteOptionName[];

export const isRouteOption = (name: string): name is RouteOptionName => Object.hasOwn(ROUTE_OPTIONS, name);

/** For the reference of keys. */
export const routeOptionText = (name: RouteOptionName): string =>
  `An [option of a route](../networks/route-options.md). ${ROUTE_OPTIONS[name].about}`;

/** Those that have an effect. */
export const givenOptions = (options: RouteOptions = {}): RouteOptionName[] =>
  ROUTE_OPTION_NAMES.filter((name) => (ROUTE_OPTIONS[name].type === 'bool' ? isTrue(options[name]) : Boolean(options[name])));

/** Of instances that share a route, the oldest first. So a further instance lifts no option, and one that adds a password protects all. */
export function mergedOptions(sharers: readonly { readonly options?: RouteOptions }[]): RouteOptions {
  const entries = sharers.flatMap(({ options = {} }) => givenOptions(options).map((name) => [name, options[name]] as const));
  return Object.fromEntries(entries.reverse());
}

/** @throws Error for a password that routes cannot have */
export const withHashes = async (options: RouteOptions, route: string): Promise<RouteOptions> =>
  options.password ? { ...options, password: await hashedPasswords(options.password, route) } : options;
