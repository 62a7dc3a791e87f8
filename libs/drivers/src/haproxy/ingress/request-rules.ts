/** How the proxy finds the route of a request, decides who may have it, and chooses its target. */
import {
  addressAcl,
  answer,
  count,
  DIRECT_MAP,
  forwarding,
  hasFlag,
  HOP_HEADER,
  HOPS_MAX,
  LOOPBACK_SUBNETS,
  PRIVATE_SUBNETS,
  type ProxyShape,
  ROUTES_MAP,
  SHARE_OF_PROJECT,
  TARGETS_MAP,
  trackProject,
  TRIAL_HEADER,
  UNAVAILABLE,
} from './config-words.js';

const WAITING_PER_ROUTE = 1_000;
/** So many trusted proxies can be in a row. */
const PROXIES_MAX = 4;

const SLASH = String.raw`/|\\|%2f|%5c`;
const PARENT_SEGMENT = `(${SLASH})([.]|%2e){2}(${SLASH}|;|$)`;
const CHALLENGES = '/.well-known/acme-challenge/';

/** Applications build links from the header, so `shop.example.com:1@other.example` must not pass. */
const IS_VALID_HOST = "{ req.fhdr(host) -m reg '^[-_.a-zA-Z0-9]+(:[0-9]{0,5})?$' }";
const HOST = 'req.fhdr(host),field(1,:),lower,rtrim(.)';

/** A tunnel or a proxy names its visitor in one of these. */
const FORWARDING_HEADERS = ['x-forwarded-for', 'forwarded', 'x-real-ip', 'cf-connecting-ip', 'true-client-ip'];

const hasEntry = (key: string): string => `{ ${key},map(${TARGETS_MAP}) -m found }`;

const sessionRules = ({ settings }: ProxyShape): string[] => [
  'acl relayed var(sess.member) -m found',
  'acl retried so_name -m str retry',
  'acl fronted var(sess.front) -m found',
  ...FORWARDING_HEADERS.map((name) => `acl forwarded req.fhdr(${name}) -m found`),
  ...addressAcl('near', 'src', PRIVATE_SUBNETS),
  // Only the relay's name asks for a client certificate.
  'tcp-request session set-var(sess.member) int(1) if { ssl_c_used } { ssl_c_verify 0 } || retried',
  'tcp-request session reject if { so_name -m str relay } !relayed',
  'tcp-request session set-var(sess.failed) dst,lower if retried',
  // As text, so that no request has to format it.
  'tcp-request session set-var(sess.client) src,lower',
  'tcp-request session set-var(sess.private) int(1) if near',
  ...(settings.proxyProtocol ? [] : ['tcp-request session set-var(sess.front) int(1) if trusted !relayed']),
  // A wildcard accepts any bytes in a name, and the log has it.
  "tcp-request session set-var(sess.name) ssl_fc_sni,lower,rtrim(.) unless relayed || fronted || { ssl_fc_sni -m reg '[^-_.a-zA-Z0-9]' }",
];

/** The usual request needs one lookup. The other rules would give it the same target, for more CPU time. */
const SHORTCUT = [
  'acl placed var(txn.to) -m found',
  'acl upgrade req.fhdr(upgrade) -m found',
  `http-request set-var(txn.to) var(sess.name),map(${DIRECT_MAP}) if { req.fhdr(host),strcmp(sess.name) -m int 0 } { path_reg '^/([^.]|$)' } !upgrade`,
  'http-request allow if placed !{ var(txn.to) -m end |private } || placed { var(sess.private) -m found } !forwarded',
  'http-request unset-var(txn.to)',
];

/** A request without a path, such as CONNECT, has no route: no header in its tunnel would be checked. */
const FIND_ROUTE = [
  'acl routed var(txn.route) -m found',
  `http-request set-var(txn.host) ${HOST} if ${IS_VALID_HOST} { path -m found }`,
  'http-request set-var(txn.path) path',
  `http-request set-var(txn.route) var(txn.host),concat(,txn.path,/),map_beg(${ROUTES_MAP})`,
  `http-request set-var(txn.route) 'var(txn.host),regsub("^[^.]+",*),concat(,txn.path,/),map_beg(${ROUTES_MAP})' unless routed`,
  `http-request set-var(txn.route) str(*/),map_beg(${ROUTES_MAP}) if !routed { var(txn.host) -m found } !${hasEntry('str(host.),concat(,txn.host)')}` +
    ` !${hasEntry(`'var(txn.host),regsub("^[^.]+",host.*)'`)}`,
];

/** A backend may order certificates too, so it gets the challenges of its host unless the cluster is ordering one. */
const CHALLENGE = [
  `acl challenge path_reg '^${CHALLENGES}[-_a-zA-Z0-9]+$'`,
  `acl ordered str(order.),concat(,txn.host),map(${TARGETS_MAP}) -m found`,
  `acl account str(account),map(${TARGETS_MAP}) -m found`,
  `http-request return status 200 content-type text/plain lf-string "%[path,field(4,/)].%[str(account),map(${TARGETS_MAP})]"` +
    ' if challenge account !routed || challenge account ordered',
  `${answer(404, 'No route has this host name and path.')} unless routed`,
];

/** The last address in `X-Forwarded-For` that is not trusted. What cannot be read counts as a stranger's. */
function clientRules({ trustedProxies = [], proxyProtocol }: ProxyShape['settings']): string[] {
  if (trustedProxies.length === 0 || proxyProtocol) return [];
  const steps = Array.from({ length: PROXIES_MAX }, (_, at) => at + 1).flatMap((hops) =>
    [`set-var(txn.hops) int(${hops})`, `set-var(txn.client) req.hdr(x-forwarded-for,-${hops})`].map(
      (action) => `http-request ${action} if fronted names_proxy { req.hdr_cnt(x-forwarded-for) ge ${hops} }`,
    ),
  );
  return [
    ...addressAcl('names_proxy', 'var(txn.client)', trustedProxies),
    ...steps,
    'http-request set-var(txn.masked) int(1) if fronted { req.hdr_cnt(x-forwarded-for),sub(txn.hops) -m int gt 0 }',
    "http-request set-var(txn.client) var(txn.client),field(1,:) if fronted { var(txn.client) -m reg '^[0-9.]+:[0-9]+$' }",
    `http-request set-var(txn.client) 'var(txn.client),word(1,"[]")' if fronted { var(txn.client) -m beg [ }`,
    'http-request set-var(txn.client) str(0.0.0.0) if fronted !{ var(txn.client),ipmask(32,128) -m found }',
    'http-request set-var(txn.client) var(txn.client),ipmask(32,128),lower if fronted',
    'http-request set-var(txn.scheme) str(https) if fronted { req.hdr(x-forwarded-proto) -i https }',
  ];
}

/** The `Host` header shows whether a router in front has changed the port. */
function redirectRules({ httpPort, httpsPort, publicHttpPort, publicHttpsPort }: ProxyShape['settings']): string[] {
  const to = (port: number, condition = ''): string =>
    `http-request redirect code 308 location https://%[var(txn.host)]${port === 443 ? '' : `:${port}`}%[pathq] if plain !${hasFlag('servesPlain')} ${condition}`;
  const isInner = httpPort !== 80 && httpPort !== publicHttpPort;
  return [
    to(publicHttpsPort ?? (httpPort === 80 ? httpsPort : 443), "{ req.fhdr(host) -m reg '^[^:]+(:(80)?)?$' }"),
    ...(isInner ? [to(httpsPort, `{ req.fhdr(host) -m end :${httpPort} }`)] : []),
    to(publicHttpsPort ?? httpsPort),
  ];
}

const MISDIRECTED = answer(421, 'This connection is for a different host name.');
const LEAVES_ROUTE = answer(400, 'The path leaves its route.');

const connectionFits = (settings: ProxyShape['settings']): string[] => [
  'http-request set-var(txn.flags) var(txn.route),field(6,|)',
  'http-request set-var(txn.client) var(sess.client)',
  'http-request set-var(txn.scheme) str(http)',
  'http-request set-var(txn.scheme) str(https) if { ssl_fc } || relayed',
  ...clientRules(settings),
  'acl plain var(txn.scheme) -m str http',
  ...redirectRules(settings),
  // Chromium opens a websocket on any connection whose certificate fits, and does not try again.
  `${MISDIRECTED} if { var(sess.name),strcmp(txn.host) -m bool } !{ req.fhdr(upgrade) -i websocket }`,
  `${MISDIRECTED} if ${hasFlag('passthrough')} { ssl_fc } !relayed || ${hasFlag('passthrough')} !${hasFlag('servesPlain')}`,
  `${LEAVES_ROUTE} if { var(txn.route) -m end |part } { path_reg -i '${PARENT_SEGMENT}' }`,
];

const HEADERS = [
  'acl trial var(txn.trial) -m found',
  'http-request set-var(txn.id) var(txn.route),field(1,|)',
  `http-request set-var(txn.token) req.fhdr(${TRIAL_HEADER})`,
  'acl has_token var(txn.token) -m found',
  `http-request set-var(txn.trial) int(1) if has_token relayed || has_token { str(trial),map(${TARGETS_MAP}),concat(,txn.id),sha2,hex,strcmp(txn.token) -m int 0 }`,
  // A trial names the port, so that it misses the shortcut.
  'http-request set-header host %[var(txn.host)] if trial',
  // The address of a proxy that is not trusted says nothing about its visitor.
  'acl masked var(txn.masked) -m found',
  'http-request set-var(txn.masked) int(1) if !relayed !fronted forwarded',
  ...forwarding('txn.client', '%[var(txn.scheme)]').map((rule) => `${rule} unless relayed`),
  `http-request add-header ${TRIAL_HEADER} 1 if trial !relayed`,
  `http-request add-header ${HOP_HEADER} 1 if relayed`,
  // After such an upgrade the tunnel would carry further requests, which no rule sees.
  'http-request del-header upgrade if upgrade { req.fhdr(upgrade) -i -m reg (^|[^a-z])(h2|http/|tls/) }',
  'http-request set-var(txn.counted) var(txn.id)',
  'http-request set-var(txn.counted) str(-) if relayed || trial',
];

const countAs = (kind: string, condition: string): string[] => count(`str(||${kind}|),concat(,txn.counted)`, condition);

const answers = (name: string): string => `{ var(txn.answer) -m str ${name} }`;

/** The member of the instance judges again, because the first one may have older maps. The script must clear the answer, so it fails closed. */
const VISITORS = [
  ...addressAcl('private_visitor', 'req.hdr_ip(x-forwarded-for)', PRIVATE_SUBNETS),
  ...addressAcl('local_visitor', 'req.hdr_ip(x-forwarded-for)', LOOPBACK_SUBNETS),
  'acl answered var(txn.answer) -m found',
  `http-request set-var(txn.answer) str(stranger) if ${hasFlag('privateVisitors')} !private_visitor !trial`,
  `http-request set-var(txn.answer) str(stranger) if ${hasFlag('localVisitors')} !local_visitor !relayed !trial !{ src_is_local }`,
  `http-request set-var(txn.answer) str(stranger) if ${hasFlag('localVisitors')} !local_visitor fronted`,
  `http-request set-var(txn.answer) str(masked) if !answered masked ${hasFlag('privateVisitors')} || !answered masked ${hasFlag('localVisitors')}`,
  `http-request set-var(txn.answer) str(undecided) if !answered ${hasFlag('scripted')} || !answered { str(host.),concat(,txn.host),map(${TARGETS_MAP}) -m str locked }`,
  'http-request set-var(txn.address) req.hdr_ip(x-forwarded-for),hex if answered',
  `http-request lua.admit if ${answers('undecided')}`,
  ...countAs('answer', 'answered'),
  `http-request lua.redirect if ${answers('redirect')}`,
  `http-request lua.login if ${answers('login')}`,
  `${answer(403, 'This route does not take visitors from your address.')} if ${answers('stranger')}`,
  `${answer(403, 'This route does not take visitors through a proxy that is not in ingress.trusted_proxies.')} if ${answers('masked')}`,
  `${answer(429, 'Too many wrong passwords. Try again in a minute.')} if ${answers('guessing')}`,
  `${LEAVES_ROUTE} if ${answers('ambiguous')}`,
  `${UNAVAILABLE} if answered`,
];

const CHOOSE_TARGET = [
  'http-request set-var(txn.count) var(txn.route),field(2,|)',
  `http-request set-var(txn.to) rand,mod(txn.count),concat(.any.,txn.id),map(${TARGETS_MAP}) unless relayed`,
  'http-request set-var(txn.own) var(txn.route),field(3,|) unless placed',
  `http-request set-var(txn.to) rand,mod(txn.own),concat(.own.,txn.id),map(${TARGETS_MAP}) unless placed || retried`,
  'http-request track-sc0 var(txn.to),concat(|,txn.counted) table https unless upgrade',
  'http-request track-sc0 str(||tunnel|),concat(,txn.counted) table https if placed',
  ...countAs('wait', ''),
  'http-request set-log-level silent if relayed || trial',
  `${trackProject('txn.route')} unless placed`,
  `http-request lua.wait if !placed !{ sc0_conn_cur gt ${WAITING_PER_ROUTE} } !{ sc1_conn_cur gt ${SHARE_OF_PROJECT} } || !placed relayed !{ sc1_conn_cur gt ${SHARE_OF_PROJECT} }`,
  // Only the last proxy changes the path, because each finds the route by it.
  'acl last var(txn.to) -m end |instance',
  `http-request set-var(txn.trust) str(trust.),concat(,txn.id),map(${TARGETS_MAP}) if last`,
  `http-request lua.change-request if ${hasFlag('changesRequest')} last`,
  `http-response lua.change-response if ${hasFlag('changesResponse')} last`,
  'http-response sc-inc-gpc0(0)',
];

/** A request that enters the proxy again must be unchanged, and its backend must speak plain HTTP. */
const CHOOSE_BACKEND = [
  'use_backend direct unless routed',
  // A worker that lacks this backend takes the default one.
  'use_backend verified-%[var(txn.trust)] if last { var(txn.trust) -m found }',
  `use_backend shared-%[var(txn.to),field(3,|)]s if { var(txn.count) -m int gt 1 } { req.hdr_cnt(${HOP_HEADER}) lt ${HOPS_MAX / 2} } placed` +
    ` { var(txn.route),field(7,|) -m str http } !${hasFlag('changesRequest')} !${hasFlag('passthrough')}`,
  'use_backend tried if last trial',
  'use_backend instances if last',
  'use_backend members-h2 if placed { var(txn.route),field(7,|) -m beg h2 }',
  'use_backend members if placed',
  'default_backend unavailable',
];

export const requestRules = (shape: ProxyShape): string[] => [
  ...sessionRules(shape),
  ...SHORTCUT,
  ...FIND_ROUTE,
  ...CHALLENGE,
  ...connectionFits(shape.settings),
  ...HEADERS,
  ...VISITORS,
  ...CHOOSE_TARGET,
  ...CHOOSE_BACKEND,
];
