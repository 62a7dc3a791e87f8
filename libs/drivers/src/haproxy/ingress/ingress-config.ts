/** The proxy's configuration, valid from HAProxy 2.4 on. It has no text of users: routes are in the maps of `route-maps.ts`. */
import { USERS } from '../../host/programs/confinement.js';
import { globalSection, WORKER_ROOT } from '../haproxy.process.js';
import type { Listener } from './listeners.js';

export const ROUTES_MAP = 'routes.map';
export const TARGETS_MAP = 'targets.map';
export const DIRECT_MAP = 'direct.map';
export const CERTIFICATE_LIST = 'certificates.list';
export const RELAY_KEY = 'relay.pem';
export const RELAY_PEERS = 'members.pem';
export const WAIT_SCRIPT = 'wait.lua';
/** The SNI name of connections between members. No route can have it. */
export const RELAY_NAME = '_relay';

const CONNECTIONS_MAX = 20_000;
const WAITING_PER_ROUTE = 1_000;
/** For its waiting requests, and for all its new ones while the proxy is half full. */
const SHARE_OF_PROJECT = 2_500;
const HOPS_MAX = 8;
/** Marks each pass through a further proxy, or through this one again. */
const HOP_HEADER = 'x-forwarded-relay';
/** A request whose target accepts no connection enters the proxy again here. */
const RETRY_SOCKET = 'retry.sock';

/** Many servers read `_` in a name as `-`. */
const FORGED_HEADERS = [
  '(x-)?(original-)?forwarded.*',
  '(x|true|x-cluster|fastly)-client-ip',
  'client-ip',
  'cf-connecting-ip',
  'x-(real-ip|original-ur[il]|rewrite-url|(url-)?scheme)',
  'front-end-https',
  'proxy',
]
  .join('|')
  .replaceAll('-', '[-_]');

const SLASH = String.raw`/|\\|%2f|%5c`;
const PARENT_SEGMENT = `(${SLASH})([.]|%2e){2}(${SLASH}|;|$)`;
const CHALLENGES = '/.well-known/acme-challenge/';

const answer = (status: number, text: string): string =>
  `http-request return status ${status} content-type text/plain string "${text}\\n" hdr cache-control no-store`;

const NO_ROUTE = answer(404, 'No route has this host name and path.');
const UNAVAILABLE = answer(503, 'The service is not available.');
const BUSY = answer(503, 'The service has too many open requests.');

function bind({ address, port, role }: Listener): string {
  const host = address.includes(':') ? `ipv6@${address}:${port} v6only` : `ipv4@${address}:${port}`;
  // `transparent` binds an address that the host does not have.
  const foreign = ['0.0.0.0', '::'].includes(address) ? '' : ' transparent';
  const tls = role === 'http' ? '' : ` ssl crt-list ${CERTIFICATE_LIST} strict-sni alpn h2,http/1.1`;
  return `bind ${host} name ${role}${foreign}${tls}`;
}

/** The listeners of a configuration that {@link ingressConfig} has made. */
export const listenersIn = (config: string): Listener[] =>
  [...config.matchAll(/^ {2}bind ipv[46]@(\S+):(\d+) .*?name (\w+)/gm)].map(([, address = '', port, role]) => ({
    address,
    port: Number(port),
    role: role as Listener['role'],
  }));

/** Applications build links from the header, so `shop.example.com:1@other.example` must not pass. */
const IS_VALID_HOST = "{ req.fhdr(host) -m reg '^[-_.a-zA-Z0-9]+(:[0-9]{0,5})?$' }";
const HOST = 'req.fhdr(host),field(1,:),lower,rtrim(.)';

/** A request without a path, such as CONNECT, has no route: no header in its tunnel would be checked. */
const FIND_ROUTE = [
  'acl routed var(txn.route) -m found',
  `acl challenge path_beg ${CHALLENGES}`,
  `http-request set-var(txn.host) ${HOST} if ${IS_VALID_HOST} { path -m found }`,
  'http-request set-var(txn.path) path',
  `http-request set-var(txn.route) var(txn.host),concat(,txn.path,/),map_beg(${ROUTES_MAP})`,
  `http-request set-var(txn.route) 'var(txn.host),regsub("^[^.]+",*),concat(,txn.path,/),map_beg(${ROUTES_MAP})' unless routed`,
  `http-request return status 200 content-type text/plain lf-string "%[path,field(4,/)].%[str(account),map(${TARGETS_MAP})]"` +
    ` if challenge { path_reg '^${CHALLENGES}[-_a-zA-Z0-9]+$' } { str(account),map(${TARGETS_MAP}) -m found }`,
  `${NO_ROUTE} if !routed || challenge`,
];

/** Does nothing if the variable is not set. */
const trackProject = (variable: string): string => `http-request track-sc1 var(${variable}),field(5,|) table projects`;

const FORWARDING = [
  `http-request del-header '^(${FORGED_HEADERS})$' -m reg`,
  'http-request add-header x-forwarded-for %[var(sess.client)]',
  'http-request add-header x-real-ip %[var(sess.client)]',
  'http-request add-header x-forwarded-proto https',
  'http-request add-header x-forwarded-host %[req.fhdr(host)]',
];

const HTTPS_RULES = [
  'stick-table type string len 32 size 1m store http_req_cnt,http_err_cnt,http_fail_cnt,gpc0,conn_cur,bytes_in_cnt,bytes_out_cnt',
  'acl relayed var(sess.member) -m found',
  'acl retried so_name -m str retry',
  'acl placed var(txn.to) -m found',
  // Only the relay's name asks for a client certificate.
  'tcp-request session set-var(sess.member) int(1) if { ssl_c_used } { ssl_c_verify 0 } || retried',
  'tcp-request session reject if { so_name -m str relay } !relayed',
  'tcp-request session set-var(sess.failed) dst,lower if retried',
  // As text, so that no request has to format it.
  'tcp-request session set-var(sess.client) src,lower',
  'tcp-request session set-var(sess.name) ssl_fc_sni,lower,rtrim(.) unless relayed',
  // The usual request needs one lookup. The rules below would give it the same target, for about a tenth more CPU time.
  `http-request set-var(txn.to) var(sess.name),map(${DIRECT_MAP}) if { req.fhdr(host),strcmp(sess.name) -m int 0 } { path_reg '^/([^.]|$)' }`,
  'http-request allow if placed',
  ...FIND_ROUTE,
  `${answer(421, 'This connection is for a different host name.')} if { var(sess.name),strcmp(txn.host) -m bool }`,
  `${answer(400, 'The path leaves its route.')} if { var(txn.route) -m end |part } { path_reg -i '${PARENT_SEGMENT}' }`,
  'http-request set-var(txn.id) var(txn.route),field(1,|)',
  ...['http-request track-sc0 var(txn.id)', ...FORWARDING].map((rule) => `${rule} unless relayed`),
  `http-request add-header ${HOP_HEADER} 1 if relayed`,
  'http-request set-var(txn.count) var(txn.route),field(2,|)',
  `http-request set-var(txn.to) rand,mod(txn.count),concat(.any.,txn.id),map(${TARGETS_MAP}) unless relayed`,
  'http-request allow if placed',
  'http-request set-var(txn.own) var(txn.route),field(3,|)',
  `http-request set-var(txn.to) rand,mod(txn.own),concat(.own.,txn.id),map(${TARGETS_MAP}) unless retried`,
  'http-request allow if placed',
  trackProject('txn.route'),
  `http-request lua.wait if !{ sc0_conn_cur gt ${WAITING_PER_ROUTE} } !{ sc1_conn_cur gt ${SHARE_OF_PROJECT} }`,
  'http-response sc-inc-gpc0(0)',
  'use_backend direct unless routed',
  `use_backend shared-%[var(txn.to),field(3,|)]s if { var(txn.count) -m int gt 1 } { req.hdr_cnt(${HOP_HEADER}) lt ${HOPS_MAX / 2} } placed`,
  'use_backend instances if { var(txn.to) -m end |instance }',
  'use_backend members if placed',
  'default_backend unavailable',
];

const BACKENDS = ['direct', 'instances', 'members', 'shared-instances', 'shared-members'];

/** They come last: in HAProxy 2.4 the streams of an HTTP/2 connection share their destination, so nothing may wait after them. */
const CONNECT = [
  'http-request set-dst var(txn.to),field(1,|)',
  'http-request set-dst-port var(txn.to),field(2,|)',
  `http-request allow if { be_conn le ${CONNECTIONS_MAX / 2 / BACKENDS.length} }`,
  'http-request set-var(txn.open) int(0)',
  ...BACKENDS.map((name) => `http-request set-var(txn.open) be_conn(${name}),add(txn.open)`),
  `http-request allow if { var(txn.open) -m int le ${CONNECTIONS_MAX / 2} }`,
  trackProject('txn.route'),
  trackProject('txn.to'),
  `${BUSY} if { sc1_conn_cur gt ${SHARE_OF_PROJECT} }`,
];

const TO_INSTANCE = [
  'http-request track-sc2 var(txn.to),field(1,|,3) table instances unless { req.fhdr(upgrade) -m found }',
  ...CONNECT,
  'server target 0.0.0.0:0',
];

const TO_MEMBER = [
  'http-reuse always',
  // When an instance closes an idle connection too late, its proxy closes ours, and expects us to repeat the request as a browser would.
  'retry-on conn-failure empty-response',
  'http-request disable-l7-retry unless METH_GET',
  `${UNAVAILABLE} if { req.hdr_cnt(${HOP_HEADER}) ge ${HOPS_MAX} }`,
  ...CONNECT,
  `server target 0.0.0.0:0 ssl crt ${RELAY_KEY} ca-file ${RELAY_PEERS} verify required sni str(${RELAY_NAME}) tcp-ut 60s`,
];

/** HAProxy retries only at a server of the backend, and at once only with `roundrobin`. The PROXY header names the failed address. */
const OR_TO_SIBLING = [
  'balance roundrobin',
  'option redispatch 1',
  'use-server target if TRUE',
  `server retry unix@/${RETRY_SOCKET} send-proxy-v2 pool-max-conn 0`,
];

const since = (version: string, line: string): string[] => [`.if version_atleast(${version})`, line, '.endif'];
const section = (title: string, lines: readonly string[]): string[] => [title, ...lines.map((line) => `  ${line}`)];

export function ingressConfig(listeners: readonly Listener[]): string {
  const secure = listeners.filter(({ role }) => role !== 'http');
  const port = secure[0]?.port === 443 ? '' : `:${secure[0]?.port}`;
  return [
    ...globalSection('ingress'),
    `  maxconn ${CONNECTIONS_MAX}`,
    '  no strict-limits',
    '  hard-stop-after 24h',
    '  ssl-default-bind-options ssl-min-ver TLSv1.2',
    '  ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20',
    '  ssl-load-extra-files none',
    // Cookies of single sign-on outgrow the defaults, and in HTTP/2 each cookie is a header.
    '  tune.bufsize 32768',
    '  tune.http.maxhdr 256',
    ...since('3.2', 'tune.lua.bool-sample-conversion normal'),
    `  lua-load ${WAIT_SCRIPT}`,
    ...section('defaults', [
      'mode http',
      ...since('2.6', 'option idle-close-on-response'),
      'option tcpka',
      ...['clitcpka', 'srvtcpka'].flatMap((side) => [`${side}-idle 30s`, `${side}-intvl 10s`]),
      // A request that was sent may have had its effect.
      'retry-on conn-failure',
      'timeout connect 2s',
      'timeout http-request 30s',
      'timeout http-keep-alive 2m',
      'timeout client 5m',
      'timeout client-fin 30s',
      'timeout server 1h',
      'timeout tunnel 24h',
    ]),
    ...section('frontend http', [
      ...listeners.filter(({ role }) => role === 'http').map(bind),
      ...FIND_ROUTE,
      `http-request redirect code 308 location https://%[var(txn.host)]${port}%[pathq]`,
    ]),
    ...section('frontend https', [
      ...secure.map(bind),
      `bind unix@${WORKER_ROOT}/${RETRY_SOCKET} name retry uid ${USERS.ingress} mode 600 accept-proxy`,
      ...HTTPS_RULES,
    ]),
    ...section('backend direct', [
      'retries 15',
      'http-request track-sc0 var(txn.to),field(4,|) table https',
      ...FORWARDING,
      ...TO_INSTANCE,
    ]),
    ...section('backend instances', ['stick-table type string len 64 size 1m expire 1m store conn_cur', 'retries 15', ...TO_INSTANCE]),
    ...section('backend members', ['retries 4', ...TO_MEMBER]),
    ...section('backend shared-instances', [...TO_INSTANCE, ...OR_TO_SIBLING]),
    ...section('backend shared-members', [...TO_MEMBER, ...OR_TO_SIBLING]),
    ...section('backend unavailable', [UNAVAILABLE]),
    ...section('backend projects', ['stick-table type integer size 100k expire 1m store conn_cur']),
    '',
  ].join('\n');
}

/** Runs only for a request without a target. A relayed one pauses first, because its sender may have older maps, or newer ones. */
export const WAIT_LUA = `local routes = Map.new("${ROUTES_MAP}", Map._beg)
local targets = Map.new("${TARGETS_MAP}", Map._str)
local PAUSE_MS, WAIT_S = 50, 20

local function choose(id, count, failed)
  local first, fallback = math.random(math.max(count, 1)), nil
  for step = 1, count do
    local target = targets:lookup((first + step) % count .. ".any." .. id)
    if target and target:match("^[^|]+") ~= failed then return target end
    fallback = fallback or target
  end
  return fallback
end

core.register_action("wait", { "http-req" }, function(txn)
  local name = txn:get_var("txn.host") .. (txn:get_var("txn.path") or "") .. "/"
  local wildcard = name:gsub("^[^.]+", "*")
  local failed = (txn:get_var("sess.failed") or ""):gsub("^::ffff:", "")
  local limit = core.now().sec + WAIT_S
  if failed == "" and txn:get_var("sess.member") then core.msleep(PAUSE_MS) end
  while true do
    local route = routes:lookup(name) or routes:lookup(wildcard) or ""
    local id, count, deadline = route:match("^(%x+)|(%d+)|%d+|(%d+)")
    if id ~= txn:get_var("txn.id") then return end
    local target = choose(id, tonumber(count), failed)
    -- core.now() does not follow a step of the clock, but the daemon's deadline does.
    local isOver = core.now().sec >= limit or (count == "0" and txn.f:date() >= tonumber(deadline))
    if isOver then target = target or targets:lookup("last." .. id) end
    if target then txn:set_var("txn.to", target) end
    if target or isOver then return end
    core.msleep(PAUSE_MS)
  end
end)
`;
