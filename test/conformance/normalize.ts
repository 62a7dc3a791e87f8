import type { Json } from './exchange.js';

/**
 * The one place that says what may differ between two daemons that behave the same: ids, times, hashes, addresses and
 * measurements. Everything else is compared as it is.
 */

/** They change at any moment, so that one may be 0 where the other is not. */
const COUNTERS = new Set([
  'bytes_received',
  'bytes_sent',
  'packets_received',
  'packets_sent',
  'packets_dropped_inbound',
  'packets_dropped_outbound',
  'errors_received',
  'errors_sent',
  'Average1Min',
  'Average5Min',
  'Average10Min',
]);

/** Measured, or the machine's: of such fields only the type counts, and whether they are 0. */
const MEASURED = new Set([
  'pid',
  'server_pid',
  'Processes',
  'usage',
  'usage_peak',
  'total',
  'swap_usage',
  'swap_usage_peak',
  'processes',
  'size',
  'used',
  'allocated_time',
  'timestamp_ms',
]);

/** Texts that say something about this machine or this program, not about the contract. */
const MACHINE = new Set([
  'kernel',
  'kernel_architecture',
  'kernel_version',
  'os_name',
  'os_version',
  'server_name',
  'server_version',
  'driver_version',
  'storage_version',
  'Version',
  'architecture',
  'hwaddr',
  'host_name',
  'volatile.eth0.hwaddr',
  'volatile.eth0.host_name',
  'speed',
]);

/** Our version and the remedy of an error, which stock has no fields for. */
export const OWN_FIELDS = new Set(['x_release', 'x_code', 'x_field', 'x_actions', 'x_last_end']);

const UUID = /[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}/g;
const HASH = /(?<![0-9a-f])[0-9a-f]{64}(?![0-9a-f])/g;
const TIME = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)/g;
const GO_TIME = /\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d+)? \+0000 UTC/g;
const FIXED_TIMES = /^(?:0001-01-01T00:00:00Z|1970-01-01T00:00:00Z|[2-9]\d{3}-.*(?:Z))$/;
const HTTP_TIME = /(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun), \d\d [A-Z][a-z]{2} \d{4} \d\d:\d\d:\d\d GMT/g;
const MAC = /(?<![0-9a-f:])(?:[0-9a-f]{2}:){5}[0-9a-f]{2}(?![0-9a-f:])/g;
const VETH = /veth[0-9a-f]{8}/g;
const LINK_LOCAL = /fe80::[0-9a-f:]+/g;
const BRIDGE_ID = /8000\.[0-9a-f]{12}/g;
const MIME_BOUNDARY = /boundary=[0-9a-f]+/g;
const SPEED = /\d+(?:\.\d+)?[kMG]?B\/s/g;

/** What one daemon calls differently: its folder, bridge, port, certificate. Longest first. */
export type Literals = readonly (readonly [text: string, placeholder: string])[];

export class Normalizer {
  private readonly ids = new Map<string, string>();
  private changed = false;

  constructor(private readonly literals: Literals) {}

  /** Whether anything was replaced since the last time this was asked. */
  takeChanged(): boolean {
    const { changed } = this;
    this.changed = false;
    return changed;
  }

  json(value: Json, key = ''): Json {
    if (typeof value === 'string') return MACHINE.has(key) && value !== '' ? this.replace(value, `<${key}>`) : this.text(value);
    if (typeof value === 'number') return (MEASURED.has(key) && value > 0) || COUNTERS.has(key) ? this.replace(value, '<number>') : value;
    if (value === null || typeof value !== 'object') return value;
    // Which of them we announce is checked where they are made; here they would be repeated at every turn.
    if (key === 'api_extensions') return this.replace(null, '<extensions>');
    if (key === 'storage_supported_drivers' && Array.isArray(value)) return this.json(everywhere(value as Json[]));
    if (Array.isArray(value)) return value.map((item) => this.json(item as Json, key));
    const fields = Object.entries(value).filter(([name]) => !OWN_FIELDS.has(name));
    return Object.fromEntries(fields.map(([name, item]) => [this.text(name), this.json(item as Json, name)]));
  }

  text(value: string): string {
    let text = value;
    for (const [literal, placeholder] of this.literals) text = text.replaceAll(isNumber(literal) ? alone(literal) : literal, placeholder);
    text = text.replace(UUID, (id) => this.numbered('uuid', id)).replace(HASH, (hash) => this.numbered('hash', hash));
    text = text
      .replace(TIME, (time) => (isFixed(time) ? time : '<time>'))
      .replace(GO_TIME, '<go-time>')
      .replace(HTTP_TIME, '<http-time>');
    text = text.replace(MAC, '<mac>').replace(VETH, '<veth>').replace(LINK_LOCAL, '<link-local>').replace(BRIDGE_ID, '<bridge-id>');
    text = text.replace(MIME_BOUNDARY, 'boundary=<boundary>').replace(SPEED, '<speed>');
    if (text !== value) this.changed = true;
    return text;
  }

  private replace(_value: Json, placeholder: string): string {
    this.changed = true;
    return placeholder;
  }

  /** The same id is the same number within one exchange: that a Location names the operation of the body is compared. */
  private numbered(kind: string, id: string): string {
    const known = this.ids.get(id);
    if (known !== undefined) return known;
    const name = `<${kind} ${[...this.ids.values()].filter((other) => other.startsWith(`<${kind} `)).length + 1}>`;
    this.ids.set(id, name);
    return name;
  }
}

const isNumber = (literal: string): boolean => /^\d+$/.test(literal);

/** A port may be found in any hash. */
const alone = (digits: string): RegExp => new RegExp(`(?<![0-9a-z])${digits}(?![0-9a-z])`, 'g');

/** Of the storage drivers, those that need no programs which a machine may not have. */
const everywhere = (drivers: readonly Json[]): Json => drivers.filter((driver) => (driver as { readonly Name?: Json }).Name === 'dir');

/** Zero times and times that a request asked for are values, not measurements. */
const isFixed = (time: string): boolean => FIXED_TIMES.test(time) && !time.startsWith('20');
