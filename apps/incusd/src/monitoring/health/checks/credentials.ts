import { shellCommand } from '@incus/base/shell-command.js';
import { quote } from '@incus/api/values/go-text.js';
import { link } from '../../../core/access/caller.js';
import type { Credential } from '../facts/cluster-facts.js';
import { type Check, duration, type Finding, incus, ofEachMember, onHost, RESTART } from './check.js';

/** As in the alert `IncusCertificateExpiry`. */
const NOTICE_MS = 14 * 86_400_000;

/** Also true after the end. A credential with a short life is near its end only in the last fifth of it. */
export const isNearItsEnd = ({ fromMs, untilMs }: Pick<Credential, 'fromMs' | 'untilMs'>, nowMs: number): boolean =>
  untilMs - nowMs < Math.min(NOTICE_MS, (untilMs - fromMs) / 5);

const endOf = (leftMs: number): string => (leftMs > 0 ? `expires in ${duration(leftMs)}` : `expired ${duration(-leftMs)} ago`);

export const expiry: Check = (facts) => [...ofEtcd(facts), ...ofDatabase(facts)];

/** Each member has its own copies of these files. */
const ofEtcd: Check = ofEachMember(({ etcd }, member, { nowMs }) =>
  (etcd?.certificates ?? [])
    .filter((certificate) => isNearItsEnd(certificate, nowMs))
    .map(({ name, path, untilMs }) => ({
      x_code: 'etcd-certificate-expiry',
      severity: untilMs <= nowMs ? 'critical' : 'warning',
      message: `A certificate in ${quote(name)} ${untilMs === 0 ? 'cannot be read' : endOf(untilMs - nowMs)}`,
      advice: `Replace the file ${onHost(member.name)}, and client.key with client.crt. The next connection to etcd reads them`,
      commands: [shellCommand('cp', 'CERTIFICATE', path)],
    })),
);

const ofDatabase: Check = ({ credentials, nowMs, directory }) =>
  credentials
    .filter((credential) => isNearItsEnd(credential, nowMs))
    .toSorted((a, b) => a.untilMs - b.untilMs)
    .map((credential) => {
      const { subject, isOfServer, ...remedy } = remedyOf(credential, directory);
      const leftMs = credential.untilMs - nowMs;
      return {
        ...remedy,
        x_code: 'credential-expiry',
        severity: isOfServer && leftMs <= 0 ? 'critical' : 'warning',
        message: `${subject} ${endOf(leftMs)}`,
      };
    });

type Remedy = Omit<Finding, 'severity' | 'message' | 'x_code'> & { readonly subject: string; readonly isOfServer: boolean };

function remedyOf({ type, name, fingerprint }: Credential, directory: string): Remedy {
  switch (type) {
    case 'server':
      return {
        subject: 'The server certificate',
        isOfServer: true,
        advice: 'Replace server.crt and server.key, or let the daemon create new ones. Remote clients must accept the new certificate',
        commands: [shellCommand('mv', `${directory}/server.crt`, `${directory}/server.crt.old`), RESTART],
      };
    case 'cluster':
      return {
        subject: 'The cluster certificate',
        isOfServer: true,
        advice: 'Install a new certificate and key. Remote clients must accept the new certificate',
        commands: [incus('cluster update-certificate', ['CERTIFICATE', 'KEY'])],
      };
    case 'member':
      return {
        subject: `The certificate of member ${quote(name)}`,
        isOfServer: true,
        member: name,
        advice: 'Empty and remove the member, delete its server.crt, restart it, and join it again',
        commands: [incus('cluster evacuate', [name]), incus('cluster remove', [name]), incus('cluster add', [name])],
      };
    case 'revocations':
      return {
        subject: 'The revocation list of the CA',
        isOfServer: true,
        advice: 'Put a current list on every member. With an expired one, the server refuses all client certificates',
        commands: [shellCommand('cp', 'LIST', `${directory}/ca.crl`)],
      };
    case 'token':
      return {
        subject: `API token ${quote(name)}`,
        isOfServer: false,
        entity_url: link('default', 'x-auth', 'tokens', name),
        advice: 'Give its program a new token with the same groups and roles, then delete this one',
        commands: [incus('auth token create --groups=GROUPS', ['NAME']), incus('auth token delete', [name])],
      };
    default:
      return {
        subject: `The ${type} certificate ${quote(name)}`,
        isOfServer: false,
        entity_url: link('default', 'certificates', fingerprint),
        advice: 'Add a new certificate with the same restrictions, then remove this one',
        commands: [
          incus(`config trust add-certificate --type=${type}`, ['CERTIFICATE']),
          incus('config trust remove', [fingerprint.slice(0, 12)]),
        ],
      };
  }
}
