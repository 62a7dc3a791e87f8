import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { guidName, resolveGuid } from '@incus/api/instances/uefi-guids.js';
import { CodedError } from '../../coded-error.js';
import { command, group } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag, textFlag } from '../../cli/flags.js';
import { readStdinBytes } from '../../input/stdin-bytes.js';
import { type Column, parseColumns, rowsOf } from '../../output/columns.js';
import { byColumns } from '../../output/natural-sort.js';
import { checkListFormat, printListing } from '../../output/render.js';
import { print } from '../../output/stdio.js';
import { requireFreeTarget } from '../transfer/save-reply.js';
import { isStandardOutput } from '../transfer/save-reply.js';
import { DATABASE_USAGE, SignatureDatabase } from './signature-database.js';
import {
  certificateIn,
  DIGEST_BYTES,
  fingerprintOf,
  parseSignatures,
  pemOf,
  signaturesOf,
  type TypedSignature,
  withoutSignatures,
} from './signatures.js';

const owner = textFlag('GUID of the owner of the signatures, or its name', { initial: 'Incus' });
const readInput = (file: string): Buffer => (file === '-' ? readStdinBytes() : readFileSync(file));

const add = command({
  name: 'add',
  usage: `${DATABASE_USAGE} <file>`,
  short: 'Add Secure Boot signatures',
  long: 'Add the first certificate of a PEM or DER file to a stopped VM. The file "-" is standard input',
  example: 'incus low-level secureboot add v1 db company.crt',
  arity: [3, 3],
  flags: {
    bundle: boolFlag('Add all certificates and signatures of the file'),
    owner,
    skip: boolFlag('Skip signatures that are already present'),
    type: textFlag('Add the hash of the file instead (sha256|sha384|sha512)', { short: 't' }),
  },
  async run({ cli, args, flags }) {
    if (flags.bundle && flags.type !== '') throw new Error('--bundle cannot be used with --type');
    if (flags.type !== '' && !Object.hasOwn(DIGEST_BYTES, flags.type))
      throw new CodedError({ code: 'flag-value', word: 'type' }, `Unknown signature type ${flags.type}`);
    const [input, guid] = [readInput(args[2]!), resolveGuid(flags.owner)];
    const given =
      flags.type === ''
        ? parseSignatures(input, guid).slice(0, flags.bundle ? undefined : 1)
        : [{ type: flags.type, owner: guid, data: createHash(flags.type).update(input).digest('base64') }];
    const database = await SignatureDatabase.read(cli, args, true);
    const present = new Set(signaturesOf(database.lists).map(({ data }) => data));
    const added = given.filter(({ type, data }) => {
      if (!present.has(data)) return present.add(data);
      if (flags.skip) return false;
      throw new Error(`The given ${type === 'x509' ? 'certificate' : 'signature'} is already present in this ESL`);
    });
    if (added.length > 0) await database.write(database.lists, added);
  },
});

const exportSignatures = command({
  name: 'export',
  usage: `${DATABASE_USAGE} [<target file>]`,
  short: 'Export Secure Boot signatures',
  long: 'Write Secure Boot signatures as PEM, by default to INSTANCE.LIST.pem. The file "-" is standard output',
  arity: [2, 3],
  flags: { force: boolFlag('Overwrite an existing file', 'f') },
  async run({ cli, args, flags }) {
    const database = await SignatureDatabase.read(cli, args);
    const file = args[2] ?? `${database.instance}.${database.name}.pem`;
    requireFreeTarget(file, flags.force);
    const pem = signaturesOf(database.lists).map(pemOf).join('');
    if (isStandardOutput(file)) print(pem);
    else writeFileSync(file, pem);
  },
});

const importSignatures = command({
  name: 'import',
  usage: `${DATABASE_USAGE} <file>`,
  short: 'Import Secure Boot signatures',
  long: 'Set a signature list of a stopped VM to the content of a file, such as one from "export"',
  arity: [3, 3],
  flags: { force: boolFlag('Replace an existing list', 'f'), owner },
  async run({ cli, args, flags }) {
    const signatures = parseSignatures(readInput(args[2]!), resolveGuid(flags.owner));
    const database = await SignatureDatabase.read(cli, args, true);
    if (database.exists && !flags.force) throw new Error('The given ESL already exists; use --force to override');
    await database.write([], signatures);
  },
});

function nameColumn(name: string, field: 'subject' | 'issuer', isFull: boolean): Column<TypedSignature> {
  const show = ({ type, data }: TypedSignature): string => {
    const certificate = type === 'x509' ? certificateIn(Buffer.from(data, 'base64')) : undefined;
    if (certificate === undefined) return '(not a certificate)';
    // Node has no value for an empty name.
    const parts = ((certificate[field] as string | undefined) ?? '').split('\n').reverse();
    return isFull ? parts.join(',') : (parts.find((part) => part.startsWith('CN=')) ?? '').slice(3).replace(/\\(.)/g, '$1');
  };
  return { name, show };
}

const COLUMNS: Readonly<Record<string, Column<TypedSignature>>> = {
  f: { name: 'FINGERPRINT', show: (it) => fingerprintOf(it).slice(0, 12) },
  F: { name: 'FINGERPRINT', show: fingerprintOf },
  i: nameColumn('ISSUER', 'issuer', false),
  I: nameColumn('ISSUER', 'issuer', true),
  o: { name: 'OWNER GUID', show: (it) => it.owner },
  O: { name: 'OWNER GUID NAME', show: (it) => guidName(it.owner) },
  r: { name: 'RAW VALUE', show: (it) => it.data },
  s: nameColumn('SUBJECT', 'subject', false),
  S: nameColumn('SUBJECT', 'subject', true),
  t: { name: 'TYPE', show: (it) => it.type },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: DATABASE_USAGE,
  short: 'List Secure Boot signatures',
  long: `List Secure Boot signatures

Columns (-c):
    f, F - Fingerprint, short or in full
    i, I - Issuer of a certificate, short or in full
    o, O - GUID of the owner, or its name
    r    - Bytes, in base64
    s, S - Subject of a certificate, short or in full
    t    - Type`,
  arity: [2, 2],
  flags: { columns: columnsFlag('tOfs'), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const columns = parseColumns(COLUMNS, flags.columns);
    const { lists } = await SignatureDatabase.read(cli, args);
    const rows = rowsOf(columns, signaturesOf(lists)).sort(byColumns);
    printListing(flags.format, { header: columns.map(({ name }) => name), rows, raw: lists, type: '[]SignatureList' });
  },
});

const remove = command({
  name: 'remove',
  aliases: ['delete', 'rm'],
  usage: `${DATABASE_USAGE} [<fingerprint>]`,
  short: 'Remove Secure Boot signatures',
  arity: [2, 3],
  flags: {
    all: boolFlag('Remove all signatures', 'a'),
    owner: textFlag('With --all: only the signatures of this owner'),
    type: textFlag('With --all: only the signatures of this type'),
  },
  async run({ cli, args, flags, given }) {
    const fingerprint = (args[2] ?? '').toLowerCase();
    if (flags.all === (fingerprint !== '')) throw new Error('Give either a fingerprint or --all');
    const isFiltered = given.has('owner') || given.has('type');
    if (isFiltered && !flags.all) throw new Error('--owner and --type require --all to be set');
    const guid = given.has('owner') ? resolveGuid(flags.owner) : undefined;
    const database = await SignatureDatabase.read(cli, args);
    if (flags.all && !isFiltered) return database.write([]);
    // With both filters, either one is enough, as in Incus.
    const isChosen = (it: TypedSignature): boolean =>
      flags.all ? it.owner === guid || it.type === flags.type : fingerprintOf(it).startsWith(fingerprint);
    const count = signaturesOf(database.lists).filter(isChosen).length;
    if (count === 0) throw new Error('No signature matches');
    if (count > 1 && !flags.all) throw new Error('Several signatures match the given fingerprint');
    await database.write(withoutSignatures(database.lists, isChosen));
  },
});

export const secureboot = group({
  name: 'secureboot',
  short: 'Manage the Secure Boot keys of VMs',
  commands: [add, exportSignatures, importSignatures, list, remove],
});
