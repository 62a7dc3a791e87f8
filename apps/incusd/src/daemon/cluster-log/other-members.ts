import { connect } from 'node:tls';
import { Fault } from '@incus/base/fault.js';
import { parseHostPort } from '@incus/base/host-port.js';
import { peerFingerprint, TLS_VERSION } from '@incus/cluster/runtime/transport/certificates.js';
import { within } from '../../core/deadline.js';
import type { Position } from '../../core/member/internal-calls.js';
import { MemberClient } from '../../core/member/member-client.js';
import { clusterFiles, loadCertificate } from '../../core/member/certificate.js';
import type { MemberPaths } from './recovery-commands.js';

/** Another member, as far as this machine knows it. */
export interface OtherMember {
  /** Its id in the log. */
  readonly member: string;
  readonly name: string;
  /** `host:port` of its API. */
  readonly address: string;
  /** `host:port` of its part of the log. */
  readonly raftAddress: string;
  /** Lower-case hex SHA-256 of its certificate; undefined: not known. */
  readonly fingerprint: string | undefined;
}

/**
 * - `runs`: its daemon answers.
 * - `stopped`: its machine answers, and no daemon runs there.
 * - `silent`: nobody can say from here whether it runs: it may be off, cut off, or stand still for a while.
 */
export type LifeSign = 'runs' | 'stopped' | 'silent';

export interface FoundMember {
  readonly member: OtherMember;
  readonly sign: LifeSign;
  /** Undefined: it did not tell. */
  readonly position: Position | undefined;
}

const ASK_MS = 3_000;

/** Looks for all of them at once. */
export async function lookFor(paths: MemberPaths, members: readonly OtherMember[]): Promise<FoundMember[]> {
  return Promise.all(
    members.map(async (member) => {
      const [sign, position] = await Promise.all([lifeSignOf(member), positionOf(paths, member)]);
      return { member, sign: position === undefined ? sign : 'runs', position };
    }),
  );
}

/** A daemon that waits for a majority serves no API yet: what shows that it runs is its part of the log. */
function lifeSignOf({ raftAddress, fingerprint }: OtherMember): Promise<LifeSign> {
  const socket = connect({ ...parseHostPort(raftAddress), rejectUnauthorized: false, minVersion: TLS_VERSION, ALPNProtocols: ['h2'] });
  const sign = new Promise<LifeSign>((is) => {
    socket.once('secureConnect', () => is(fingerprint === undefined || peerFingerprint(socket) === fingerprint ? 'runs' : 'silent'));
    socket.on('error', (error: NodeJS.ErrnoException) => is(error.code === 'ECONNREFUSED' ? 'stopped' : 'silent'));
  });
  return within(ASK_MS, sign)
    .then((found) => found ?? 'silent')
    .finally(() => socket.destroy());
}

async function positionOf(paths: MemberPaths, { address }: OtherMember): Promise<Position | undefined> {
  const identity = await loadCertificate({ certificate: paths.serverCertificate, key: paths.serverKey });
  const shown = await loadCertificate(clusterFiles(paths));
  if (identity === undefined || shown === undefined) return undefined;
  const client = new MemberClient(address, shown.certificate, identity);
  try {
    return await client.call('position', undefined, { timeoutMs: ASK_MS });
  } catch {
    // Whether it is there at all is found out otherwise.
    return undefined;
  } finally {
    client.close();
  }
}

/**
 * Refuses to go on without members of which nobody can say from here whether they do: the cluster would have two histories.
 * @throws Fault `precondition`
 */
export function refuseSilence(found: readonly FoundMember[], isForced: boolean): void {
  const silent = found.filter((one) => one.sign === 'silent');
  if (silent.length === 0 || isForced) return;
  throw refusal(
    `no answer from ${namesOf(silent)}. If the network is broken, the cluster may still run there, and its changes would be lost. Make sure that these members are powered off, then use --force`,
  );
}

export const refusal = (why: string): Fault => new Fault('precondition', `Nothing was changed: ${why}`);
export const namesOf = (found: readonly FoundMember[]): string => found.map(({ member }) => member.name || member.address).join(', ');
