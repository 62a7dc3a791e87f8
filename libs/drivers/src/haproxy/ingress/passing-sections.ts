/** The TCP stage in front of the HTTPS port. It exists only while a route passes TLS through, because every connection pays for it. */
import { hasFlag, LOG_RING, PASSED_NAME, type ProxyShape, RELAY_KEY, RELAY_NAME, RELAY_PEERS, section } from './config-words.js';
import { connectionRules } from './connection-rules.js';
import { addressBind, socketBind } from './listeners.js';
import { CONNECTION_LOG_FORMAT } from './request-log.js';

/** Longer than the script waits for a target. */
const HELLO_DELAY = '30s';

const COMMON = [
  'mode tcp',
  `log ring@${LOG_RING} len 1024 format raw local0 notice`,
  `log-format '${CONNECTION_LOG_FORMAT}'`,
  `tcp-request inspect-delay ${HELLO_DELAY}`,
  'acl placed var(txn.to) -m found',
  'acl passing var(txn.flags) -m found',
  'acl hello req.ssl_hello_type 1',
];

const READ_NAME = 'tcp-request content set-var(txn.host) req.ssl_sni,lower,rtrim(.) if hello';

/** The script sets the flags for a route that passes TLS through, and a target only if the visitor may have it. */
const PASS = [
  'tcp-request content set-var(txn.address) src,hex',
  'tcp-request content lua.pass if hello',
  'tcp-request content reject if passing !placed',
  'tcp-request content track-sc0 str(||tunnel|),concat(,txn.id) table https if placed !{ var(sess.member) -m found }',
  'tcp-request content set-dst var(txn.to),field(1,|)',
  'tcp-request content set-dst-port var(txn.to),field(2,|)',
];

const TO_TARGET = [
  'use_backend passed-members if { var(txn.to) -m end |member }',
  `use_backend passed-with-address if ${hasFlag('sendsProxy')}`,
  'use_backend passed-instances if placed',
];

const toSocket = (name: string, options: string): string[] =>
  section(`backend to-${name}`, ['mode tcp', `server ${name} unix@/${name}.sock ${options}`]);

const toAddress = (name: string, options: string): string[] =>
  section(`backend ${name}`, ['mode tcp', 'retries 4', `server target 0.0.0.0:0 ${options}`]);

export const passingSections = (shape: ProxyShape): string[] => [
  ...section('frontend tls', [
    ...shape.listeners.filter(({ role }) => role !== 'http').map(addressBind),
    ...COMMON,
    ...connectionRules(shape),
    READ_NAME,
    `tcp-request content accept if { var(txn.host) -m end ${RELAY_NAME} ${PASSED_NAME} } || { so_name -m str relay }`,
    ...PASS,
    ...TO_TARGET,
    `use_backend to-passed if { var(txn.host) -m end ${PASSED_NAME} }`,
    'use_backend to-relay if { so_name -m str relay }',
    'default_backend to-https',
  ]),
  // Only a member can name the visitor, because the handshake with its client certificate covers the SNI name.
  ...section('frontend passed', [
    `${socketBind('passed')} ssl crt ${RELAY_KEY} ca-file ${RELAY_PEERS} verify required`,
    ...COMMON,
    'tcp-request session set-var(sess.member) int(1)',
    'tcp-request session set-src ssl_fc_sni,field(1,_)',
    READ_NAME,
    ...PASS,
    ...TO_TARGET,
  ]),
  ...toSocket('https', 'send-proxy-v2'),
  ...toSocket('relay', 'send-proxy-v2'),
  ...toSocket('passed', 'send-proxy-v2'),
  ...toAddress('passed-instances', ''),
  ...toAddress('passed-with-address', 'send-proxy-v2'),
  // The visitor itself verifies the backend.
  ...toAddress('passed-members', `ssl crt ${RELAY_KEY} verify none no-ssl-reuse sni src,concat(${PASSED_NAME}) tcp-ut 60s`),
];
