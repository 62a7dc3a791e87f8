import { Fault, type FaultKind } from '@incus/base/fault.js';
import type { ProposalFate } from '../../ports/replicated-log.js';
import { memberId, type MemberId } from '../../raft/types.js';
import { Malformed, ProtobufReader, ProtobufWriter } from './protobuf.js';
import type { SelfReport } from './witness.js';

/** The messages of `proto/incusd/v1/member-feed.proto` around those of Raft. */

/** Raised when members of two versions could misunderstand each other. Fields that the other may ignore do not raise it. */
export const PROTOCOL_VERSION = 1;

export interface Subscription extends SelfReport {
  readonly version: number;
  readonly cluster: string;
  readonly from: MemberId;
  readonly to: MemberId;
}

export const encodeSubscription = ({ version, cluster, from, to, start, kept }: Subscription): Buffer =>
  new ProtobufWriter().uint(1, version).text(2, cluster).text(3, from).text(4, to).uint(5, start).uint(6, kept).finish();

/** @throws Malformed */
export function decodeSubscription(bytes: Uint8Array): Subscription {
  const found = { version: 0, cluster: '', from: memberId(''), to: memberId(''), start: 0, kept: 0 };
  const reader = new ProtobufReader(bytes);
  while (reader.next()) {
    if (reader.field === 1) found.version = reader.uint();
    else if (reader.field === 2) found.cluster = reader.text();
    else if (reader.field === 3) found.from = memberId(reader.text());
    else if (reader.field === 4) found.to = memberId(reader.text());
    else if (reader.field === 5) found.start = reader.uint();
    else if (reader.field === 6) found.kept = reader.uint();
  }
  return found;
}

/** @param ping The one that is answered; 0 for none. */
export const encodeHeard = (ping: number): Buffer => new ProtobufWriter().uint(1, ping).finish();

/** @throws Malformed */
export function decodeHeard(bytes: Uint8Array): number {
  let ping = 0;
  const reader = new ProtobufReader(bytes);
  while (reader.next()) if (reader.field === 1) ping = reader.uint();
  return ping;
}

/** Fields of a MessageBatch. */
export const BATCH = {
  ping: 1,
  snapshots: 2,
  messages: 3,
  start: 4,
  kept: 5,
  full: 6,
  note: 7,
  rest: 8,
  hears: 9,
  receipt: 10,
  stalled: 11,
} as const;

export type RequestContent =
  | { readonly kind: 'proposal'; readonly command: Uint8Array }
  | { readonly kind: 'question'; readonly topic: string; readonly body: Uint8Array };

export type AnswerContent =
  | { readonly kind: 'fate'; readonly fate: ProposalFate }
  | { readonly kind: 'body'; readonly body: Uint8Array }
  | { readonly kind: 'refusal'; readonly fault: Fault };

const FATES = ['unknown', 'accepted', 'refused', 'too-large'] as const satisfies readonly ProposalFate[];
const FAULT_KINDS: { readonly [K in FaultKind]: true } = {
  invalid: true,
  unauthenticated: true,
  forbidden: true,
  'not-found': true,
  conflict: true,
  precondition: true,
  'too-large': true,
  'too-many': true,
  'not-implemented': true,
  unavailable: true,
  'unknown-outcome': true,
  internal: true,
};
const isFaultKind = (text: string): text is FaultKind => Object.hasOwn(FAULT_KINDS, text);

export function writeRequest(writer: ProtobufWriter, id: number, content: RequestContent): void {
  writer.nested(1, () => {
    writer.uint(1, id);
    if (content.kind === 'proposal') writer.bytes(2, content.command);
    else writer.nested(3, () => writer.text(1, content.topic).bytes(2, content.body));
  });
}

export function writeAnswer(writer: ProtobufWriter, id: number, content: AnswerContent): void {
  writer.nested(2, () => {
    writer.uint(1, id);
    if (content.kind === 'fate') writer.presentUint(2, FATES.indexOf(content.fate));
    else if (content.kind === 'body') writer.bytes(3, content.body);
    else writer.nested(4, () => writer.text(1, content.fault.kind).text(2, content.fault.message));
  });
}

export interface RequestVisitor {
  request(id: number, content: RequestContent): void;
  answer(id: number, content: AnswerContent): void;
  malformed(): void;
}

/** Hands over what can be read and reports the rest. */
export function readRequestBatch(bytes: Uint8Array, visitor: RequestVisitor): void {
  eachField(bytes, visitor, (reader) => {
    if (reader.field === 1) {
      const { id, content } = readRequest(reader.nested());
      visitor.request(id, content);
    } else if (reader.field === 2) {
      const { id, content } = readAnswer(reader.nested());
      visitor.answer(id, content);
    }
  });
}

/** One part that cannot be read does not spoil the others, as long as it is clear where it ends. */
export function eachField(bytes: Uint8Array, visitor: { malformed(): void }, visit: (reader: ProtobufReader) => void): void {
  const reader = new ProtobufReader(bytes);
  for (;;) {
    try {
      if (!reader.next()) return;
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
      visitor.malformed();
      return;
    }
    try {
      visit(reader);
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
      visitor.malformed();
    }
  }
}

function readRequest(reader: ProtobufReader): { id: number; content: RequestContent } {
  let id = 0;
  let content: RequestContent | undefined;
  while (reader.next()) {
    if (reader.field === 1) id = reader.uint();
    else if (reader.field === 2) content = { kind: 'proposal', command: reader.bytes() };
    else if (reader.field === 3) content = readQuestion(reader.nested());
  }
  if (content === undefined) throw new Malformed('a request of unknown kind');
  return { id, content };
}

function readQuestion(reader: ProtobufReader): RequestContent {
  let topic = '';
  let body: Uint8Array = new Uint8Array();
  while (reader.next()) {
    if (reader.field === 1) topic = reader.text();
    else if (reader.field === 2) body = reader.bytes();
  }
  return { kind: 'question', topic, body };
}

function readAnswer(reader: ProtobufReader): { id: number; content: AnswerContent } {
  let id = 0;
  let content: AnswerContent | undefined;
  while (reader.next()) {
    if (reader.field === 1) id = reader.uint();
    // A fate that only a newer version knows is not known here.
    else if (reader.field === 2) content = { kind: 'fate', fate: FATES[reader.uint()] ?? 'unknown' };
    else if (reader.field === 3) content = { kind: 'body', body: reader.bytes() };
    else if (reader.field === 4) content = { kind: 'refusal', fault: readRefusal(reader.nested()) };
  }
  if (content === undefined) throw new Malformed('an answer of unknown kind');
  return { id, content };
}

function readRefusal(reader: ProtobufReader): Fault {
  let kind = '';
  let message = '';
  while (reader.next()) {
    if (reader.field === 1) kind = reader.text();
    else if (reader.field === 2) message = reader.text();
  }
  return new Fault(isFaultKind(kind) ? kind : 'internal', message);
}
