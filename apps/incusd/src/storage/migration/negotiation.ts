import { Fault, invalid, notFound } from '@incus/base/fault.js';
import { requireName, snapshotNameError } from '@incus/api/values/names.js';
import { receiveDocument, sendDocument } from '@incus/drivers/storage/transport/channel.js';
import {
  matchTypes,
  type MigratedSnapshot,
  type MigrationHeader,
  typesInHeader,
} from '@incus/drivers/storage/transport/migration-messages.js';
import type { TransferType } from '@incus/drivers/storage/transport/volume-transfer.js';
import { EMPTY_INDEX, type MigrationIndex, parseIndex } from './migration-index.js';
import type { MigrationLink } from './migration-link.js';

/** What source and target agree on before the first byte of a volume. */

/** Version of the index that both sides know. */
const INDEX_VERSION = 1;

export interface Offer extends Pick<MigrationHeader, 'criu' | 'liveHardware' | 'predump' | 'volumeSize'> {
  /** Best first. */
  readonly types: readonly TransferType[];
  readonly snapshots: readonly MigratedSnapshot[];
  /** Describes the volume and the snapshots that the target asks for. */
  readonly index: (isWanted: (snapshot: { readonly name: string }) => boolean) => object;
  /** @throws Fault for an answer that this side cannot work with. */
  readonly check?: (answer: MigrationHeader) => void;
}

export interface AcceptedOffer {
  readonly type: TransferType;
  /** Names of the snapshots that the target asks for. */
  readonly snapshots: readonly string[];
  /** Whether the target has the volume already. */
  readonly refresh: boolean;
  readonly answer: MigrationHeader;
  /** Resolves when the target has everything. */
  readonly outcome: Promise<void>;
}

/** The source's side. @throws Fault */
export async function offerVolume(peer: MigrationLink, { types, snapshots, index, check, ...more }: Offer): Promise<AcceptedOffer> {
  const names = snapshots.map(({ name }) => name);
  peer.sendHeader({
    ...typesInHeader(types),
    ...more,
    isShifted: false,
    snapshotNames: names,
    snapshots,
    indexHeaderVersion: INDEX_VERSION,
  });
  const answer = await peer.receiveHeader();
  check?.(answer);
  const [type] = matchTypes(answer, types);
  const wanted = answer.refresh === true ? answer.snapshotNames : names;
  if (wanted.some((name) => !names.includes(name))) throw notFound('The target requested an unknown snapshot');
  // The target's next message is the outcome. If the target failed, it no longer reads the data.
  const outcome = peer.success();
  outcome.catch((error: unknown) => peer.fs.abort(error as Fault));
  const accepted = { type, snapshots: wanted, answer, outcome };
  if (answer.indexHeaderVersion === 0) return { ...accepted, refresh: answer.refresh === true };
  await sendDocument(peer.fs, { config: index(({ name }) => wanted.includes(name)) });
  const reply = (await receiveDocument(peer.fs)) as IndexReply;
  if (reply.StatusCode !== 200) throw new Fault('internal', `Failed negotiating migration options: ${reply.Error ?? ''}`);
  return { ...accepted, refresh: reply.Refresh === true };
}

interface IndexReply {
  readonly StatusCode?: number;
  readonly Error?: string;
  readonly Refresh?: boolean | null;
}

/** Snapshots of an offer, checked. @throws Fault `invalid` */
export function offeredSnapshots({ snapshots, snapshotNames }: MigrationHeader): readonly MigratedSnapshot[] {
  if (snapshots.length !== snapshotNames.length || snapshots.some(({ name }, index) => name !== snapshotNames[index]))
    throw invalid('Migration header has mismatched snapshot lists');
  if (new Set(snapshotNames).size !== snapshotNames.length) throw invalid('Migration header has duplicate snapshot names');
  for (const { name } of snapshots) requireName(snapshotNameError, name);
  return snapshots;
}

export interface Answer extends Pick<MigrationHeader, 'criu' | 'liveHardware' | 'predump' | 'volumeSize'> {
  /** What this side can receive, best first. */
  readonly types: readonly TransferType[];
  /** Names of the snapshots that are to come. */
  readonly snapshots: readonly string[];
  /** Whether the volume exists already. */
  readonly refresh: boolean;
  /** @throws Fault for a volume that this side cannot take. */
  readonly check?: (index: MigrationIndex) => void;
}

export interface AgreedTransfer {
  readonly type: TransferType;
  readonly index: MigrationIndex;
  /** Rejects when the source fails. Resolves only in a live migration, when the source releases the VM. */
  readonly released: Promise<void>;
}

/** The target's side: answers an offer, and receives the description of the volume. @throws Fault */
export async function acceptOffer(
  peer: MigrationLink,
  offer: MigrationHeader,
  { types, snapshots, refresh, check, ...more }: Answer,
): Promise<AgreedTransfer> {
  const common = matchTypes({ ...offer, refresh }, types);
  const [type] = common;
  const indexHeaderVersion = Math.min(INDEX_VERSION, offer.indexHeaderVersion);
  peer.sendHeader({
    ...typesInHeader(common),
    ...more,
    isShifted: false,
    snapshotNames: snapshots,
    snapshots: offer.snapshots.filter(({ name }) => snapshots.includes(name)),
    refresh,
    indexHeaderVersion,
  });
  const released = peer.success();
  released.catch((error: unknown) => peer.fs.abort(error as Fault));
  if (indexHeaderVersion === 0) return { type, index: EMPTY_INDEX, released };
  const index = parseIndex(await receiveDocument(peer.fs));
  check?.(index);
  await sendDocument(peer.fs, { StatusCode: 200, Error: '', Refresh: refresh });
  return { type, index, released };
}
