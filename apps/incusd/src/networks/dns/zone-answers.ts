import { Inject, Injectable } from '@nestjs/common';
import type { ZoneRecord } from '@incus/db/repositories/networks/network-zones.repository.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { Log } from '../../core/log.js';
import {
  type DnsQuery,
  MESSAGE_BYTES_MAX,
  QUERY_TYPES,
  readQuery,
  RESPONSE_CODES,
  type Signature,
  type WireRecord,
  writeAnswer,
} from './dns-message.js';
import { keyOfName, labelsOf, nameKey, nameText } from './dns-names.js';
import { encodeValue, TTL_MAX_S, type ZoneEntry } from './dns-records.js';
import { isGenuine, signAnswer } from './transaction-signature.js';
import { ZoneContent } from './zone-content.service.js';

/** A server that may transfer a zone, from the zone's `peers.NAME.*` keys. */
interface ZonePeer {
  readonly keyName: string;
  readonly address: string;
  readonly key: string;
}

/** Answers zone transfers (AXFR, IXFR) and SOA queries of secondary DNS servers. Those servers answer all other queries. */
@Injectable()
export class ZoneAnswers {
  constructor(
    @Inject(ZoneContent) private readonly content: ZoneContent,
    @Log private readonly log: Log,
  ) {}

  /** @returns The replies; none if the message is not a query. */
  async answer(message: Buffer, from: { readonly address: string; readonly isStream: boolean }, nowMs: number): Promise<Buffer[]> {
    const query = readQuery(message);
    if (query === undefined) return [];
    const refuse = (code: number): Buffer[] => writeAnswer(query, { code, records: [] });
    const [question] = query.questions;
    if (question === undefined || query.questions.length > 1) return refuse(RESPONSE_CODES.failure);
    if (!Object.values(QUERY_TYPES).some((type) => type === question.type)) return refuse(RESPONSE_CODES.notImplemented);
    const zone = this.content.find(nameText(question.labels).replace(/\.$/, ''));
    // An unauthorized client must not learn that the zone exists.
    const access = zone === undefined ? undefined : accessTo(zone, from.address, query.signature, nowMs);
    if (zone === undefined || access === undefined) return refuse(RESPONSE_CODES.noSuchName);
    const answers = await this.records(query, zone, from.isStream, nowMs);
    return query.signature === undefined || access.secret === '' ? answers : signAnswer(answers, query.signature, access.secret, nowMs);
  }

  private async records(query: DnsQuery, zone: ZoneRecord, isStream: boolean, nowMs: number): Promise<Buffer[]> {
    const start = this.encode(zone, [this.content.start(zone, nowMs)]);
    if (query.questions[0]?.type === QUERY_TYPES.SOA) return writeAnswer(query, { code: RESPONSE_CODES.ok, records: start });
    if (!isStream) return writeAnswer(query, { code: RESPONSE_CODES.ok, records: [], isTruncated: true });
    try {
      const records = this.loadable(zone, this.encode(zone, await this.content.entries(zone)));
      return writeAnswer(query, { code: RESPONSE_CODES.ok, records: [...start, ...records, ...start] });
    } catch (error) {
      this.log.error({ err: error, zone: zone.name }, 'could not transfer a DNS zone');
      return writeAnswer(query, { code: RESPONSE_CODES.failure, records: [] });
    }
  }

  /** Only entries that an earlier version stored can fail here. */
  private encode(zone: ZoneRecord, entries: readonly ZoneEntry[]): WireRecord[] {
    return entries.flatMap(({ name, ttlS, type, value }) => {
      const [labels, encoded] = [labelsOf(name), encodeValue(type, value, zone.name)];
      if (labels !== undefined && encoded !== undefined && encoded.data.length <= MESSAGE_BYTES_MAX)
        return [{ labels, ttlS: Math.min(ttlS, TTL_MAX_S), ...encoded }];
      this.log.warn({ zone: zone.name, name, type }, 'left an invalid DNS entry out of a zone transfer; correct or remove the entry');
      return [];
    });
  }

  /**
   * A secondary server rejects the whole zone for a second SOA record, or for a CNAME beside other data, such as the address of an instance
   * that was created later. The CNAME then wins, except at the zone's apex.
   */
  private loadable(zone: ZoneRecord, records: readonly WireRecord[]): WireRecord[] {
    const aliases = new Map(records.filter(({ code }) => code === CNAME).map((record) => [nameKey(record.labels), record]));
    aliases.delete(keyOfName(zone.name) ?? '');
    return records.filter((record) => {
      const alias = aliases.get(nameKey(record.labels));
      const isServed = alias === undefined ? record.code !== CNAME && record.code !== QUERY_TYPES.SOA : alias === record;
      if (!isServed)
        this.log.warn(
          { zone: zone.name, name: nameText(record.labels), type: record.code },
          'left a DNS entry out of a zone transfer: it conflicts with a CNAME or the SOA record',
        );
      return isServed;
    });
  }
}

const CNAME = 5;

/** @returns The secret to sign with, empty for an unsigned reply, or undefined if the client is not authorized. */
function accessTo(
  zone: ZoneRecord,
  address: string,
  signature: Signature | undefined,
  nowMs: number,
): { readonly secret: string } | undefined {
  const peers = peersOf(zone);
  const signer = peers.find(
    ({ key, keyName }) => key !== '' && signature !== undefined && nameKey(signature.key) === keyName && isGenuine(signature, key, nowMs),
  );
  const isAllowed = peers.some((peer) => (peer.address === '' || peer.address === address) && (peer.key === '' || peer === signer));
  return isAllowed ? { secret: signer?.key ?? '' } : undefined;
}

function peersOf({ name, config }: ZoneRecord): ZonePeer[] {
  const names = new Set(Object.keys(config).flatMap((key) => (key.startsWith('peers.') ? [key.split('.')[1] ?? ''] : [])));
  return [...names].map((peer) => ({
    keyName: nameKey(labelsOf(`${name}_${peer}.`) ?? []),
    address: canonicalValue(config[`peers.${peer}.address`] ?? ''),
    key: config[`peers.${peer}.key`] ?? '',
  }));
}
