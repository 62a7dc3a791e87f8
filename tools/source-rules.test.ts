/** Rules for the sources that the linter cannot express. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import ts from '@typescript/typescript6';
import { refusalOfText } from '../apps/incusd/src/core/http/remedies/relayed-texts.js';

const ROOT = join(import.meta.dirname, '..');

const ARGUMENTS_MAX = 6;

/** The constructors that are still too long, with their number of arguments. Never add a line or raise a number: split the class by job. */
const LONG_CONSTRUCTORS: Readonly<Record<string, number>> = {
  'apps/incusd/src/protection/healing/shared-instances.ts': 7,
  'apps/incusd/src/instances/create/instance-create.service.ts': 7,
  'apps/incusd/src/instances/lifecycle/guest-end.service.ts': 8,
  'apps/incusd/src/instances/lifecycle/instance-power.service.ts': 8,
  'apps/incusd/src/instances/lifecycle/instance-start.service.ts': 7,
  'apps/incusd/src/instances/lifecycle/maintenance-power.service.ts': 7,
  'apps/incusd/src/instances/lifecycle/policy-restarts.ts': 8,
  'apps/incusd/src/instances/migration/copy/copy-refresh.service.ts': 7,
  'apps/incusd/src/instances/migration/copy/instance-copy.service.ts': 7,
  'apps/incusd/src/instances/migration/ends/move-ends.ts': 9,
  'apps/incusd/src/instances/migration/move/move-checks.ts': 8,
  'apps/incusd/src/instances/migration/move/move-departure.ts': 7,
  'apps/incusd/src/instances/migration/move/move-requests.ts': 7,
  'apps/incusd/src/instances/migration/refresh/instance-refresh.service.ts': 9,
  'apps/incusd/src/instances/migration/server/migration-source.service.ts': 8,
  'apps/incusd/src/instances/migration/server/server-handover.service.ts': 8,
  'apps/incusd/src/instances/migration/server/sink-refresh.ts': 7,
  'apps/incusd/src/instances/nbd/nbd.service.ts': 7,
  'apps/incusd/src/instances/startup/instance-autostart.ts': 9,
  'apps/incusd/src/instances/startup/instance-handlers.ts': 8,
  'apps/incusd/src/storage/custom-volumes/held-volumes.ts': 7,
  'apps/incusd/src/storage/instance-volumes/instance-volumes.service.ts': 8,
  'apps/incusd/src/storage/pools/storage-pools.service.ts': 7,
  'apps/incusd/src/storage/volume-copies/volume-copy.service.ts': 7,
  'apps/incusd/src/storage/volume-copies/volume-move.service.ts': 7,
  'apps/incusd/src/storage/volume-migration/member-volume-moves.ts': 7,
  'apps/incusd/src/storage/volume-migration/volume-sink.service.ts': 7,
  'libs/cluster/src/runtime/worker/group-member.ts': 7,
};

/** The paths and texts of the TypeScript sources below a directory, without tests. */
const sourcesIn = (directory: string): { path: string; text: string }[] =>
  readdirSync(join(ROOT, directory), { recursive: true, encoding: 'utf8' })
    .filter((name) => /(?<!\.test)\.tsx?$/.test(name))
    .map((name) => ({ path: join(directory, name), text: readFileSync(join(ROOT, directory, name), 'utf8') }));

test('the daemon reads the time with clock.now() or clock.timestamp(), never with new Date()', () => {
  const offenders = sourcesIn('apps/incusd/src').filter(({ text }) => text.includes('new Date()'));
  expect(offenders.map(({ path }) => path)).toEqual([]);
});

test('the code for QuickJS and browsers uses no DisposableStack, which its types allow and they lack', () => {
  const sources = ['libs/base', 'libs/api', 'libs/client', 'apps/incus', 'apps/console'].flatMap((part) => sourcesIn(`${part}/src`));
  expect(sources.filter(({ text }) => text.includes('DisposableStack')).map(({ path }) => path)).toEqual([]);
});

/** The functions that delete by age, as their names tell, and read the system time. */
function deletersBySystemTime(node: ts.Node, source: ts.SourceFile): string[] {
  const name = ts.isMethodDeclaration(node) || ts.isFunctionDeclaration(node) ? (node.name?.getText(source) ?? '') : '';
  const found =
    /^(expire$|(prune|sweep|purge|deleteExpired|removeExpired)([A-Z]|$))/.test(name) && /\bclock\.now/.test(node.getText(source))
      ? [name]
      : [];
  node.forEachChild((child) => void found.push(...deletersBySystemTime(child, source)));
  return found;
}

test('only TrustedClock confirms a time, and nothing is pruned by the system time', () => {
  const sources = ['apps/incusd/src', 'libs/db/src'].flatMap(sourcesIn);
  expect(sources.filter(({ text }) => text.includes('as ConfirmedMs')).map(({ path }) => path)).toEqual([
    'apps/incusd/src/core/member/trusted-clock.ts',
  ]);
  const offenders = sources.flatMap(({ path, text }) => {
    if (/DELETE FROM \w+ WHERE [^'`]*(_at|_date) </.test(text) && !text.includes('ConfirmedMs')) return [path];
    if (!text.includes('clock.now')) return [];
    if (/-(sweeper|pruner)\.ts$/.test(path)) return [path];
    const source = ts.createSourceFile(path, text, ts.ScriptTarget.Latest);
    return deletersBySystemTime(source, source).map((name) => `${path}: ${name}`);
  });
  expect(offenders).toEqual([]);
});

test('the daemon makes HTTP clients only in outgoing-calls.ts, and a project is named wherever a user chooses the address', () => {
  const using = (pattern: RegExp): string[] =>
    sourcesIn('apps/incusd/src')
      .filter(({ path, text }) => pattern.test(text) && !path.endsWith('core/config/outgoing-calls.ts'))
      .map(({ path }) => path.slice('apps/incusd/src/'.length))
      .sort();
  expect(using(/new (Web|Service)Client\(|(await|return|=) fetch\(/)).toEqual([]);
  // These connect to addresses that only administrators of the server set. Anything else takes projectWeb or withProjectProxies.
  expect(using(/\b(serviceClient|serverWeb|configuredProxies)\(/)).toEqual([
    'core/access/openfga/openfga-rights.ts',
    'core/events/targets/event-targets.service.ts',
    'identity/audit/audit-webhook.service.ts',
    'identity/logins.ts',
    'identity/openfga/openfga-tuples.service.ts',
    'instances/core/instance-types.ts',
    'monitoring/notifications/notification-sender.ts',
    'protection/backups/core/restic-runner.ts',
  ]);
  // These connect to the daemon itself, or to a member.
  expect(using(/^import .*\b(request|get)\b.* from 'node:https?'/m)).toEqual([
    'core/http/own-requests.ts',
    'core/member/member-client.ts',
    'daemon/cluster-log/recovery-commands.ts',
    'protection/healing/deputy/lease-questions.ts',
  ]);
});

function mostArguments(node: ts.Node): number {
  let most = ts.isConstructorDeclaration(node) ? node.parameters.length : 0;
  node.forEachChild((child) => void (most = Math.max(most, mostArguments(child))));
  return most;
}

test('only the listed constructors take more than six arguments, and the list has no stale entry', () => {
  const found = ['apps', 'libs']
    .flatMap((parent) => readdirSync(join(ROOT, parent)).map((name) => join(parent, name, 'src')))
    .filter((directory) => existsSync(join(ROOT, directory)))
    .flatMap(sourcesIn)
    .filter(({ text }) => text.includes('constructor('))
    .map(({ path, text }) => [path, mostArguments(ts.createSourceFile(path, text, ts.ScriptTarget.Latest))] as const);
  expect(Object.fromEntries(found.filter(([, count]) => count > ARGUMENTS_MAX))).toEqual(LONG_CONSTRUCTORS);
});

/** They handle data from outside. */
const CONFINED = /^(skopeo|umoci|restic|lego|tar|tar2sqfs|sqfs2tar|unsquashfs|qemu-img|p?bzip2|i?gzip|pigz|xz|lzma|zstd|lz4|lzop)$/;
/** The first gives its commands to `startReader`, which always confines. The second only looks for programs. */
const WITHOUT_CALLS = /\/(archive-stream|container-probes)\.ts$/;

/** The lines of commands in whose function no confinement is declared. */
function unconfinedCommands(node: ts.Node, source: ts.SourceFile, owner?: ts.Node): number[] {
  const within = owner ?? (ts.isFunctionDeclaration(node) || ts.isMethodDeclaration(node) ? node : undefined);
  const [first, ...rest] = ts.isArrayLiteralExpression(node) ? node.elements : [];
  const isNamed = (word: ts.Node | undefined): boolean => word !== undefined && ts.isStringLiteral(word) && CONFINED.test(word.text);
  const isCommand = first !== undefined && (isNamed(first) ? !isNamed(rest[0]) : /program\.path$/.test(first.getText(source)));
  const isDeclared = /\bconfinement\b/.test(within?.getText(source) ?? '');
  const found = isCommand && !isDeclared ? [source.getLineAndCharacterOfPosition(node.getStart(source)).line + 1] : [];
  node.forEachChild((child) => void found.push(...unconfinedCommands(child, source, within)));
  return found;
}

test('each call of a program that handles data from outside declares its confinement', () => {
  const offenders = (path: string, text: string): string[] => {
    const source = ts.createSourceFile(path, text, ts.ScriptTarget.Latest);
    return unconfinedCommands(source, source).map((line) => `${path}:${line}`);
  };
  expect(offenders('new.ts', "function unpack() { return run(['tar', '-x']); }")).toEqual(['new.ts:1']);
  const sources = ['apps/incusd/src', 'libs/drivers/src'].flatMap(sourcesIn).filter(({ text }) => text.includes('programs/process.js'));
  expect(sources.filter(({ path }) => !WITHOUT_CALLS.test(path)).flatMap(({ path, text }) => offenders(path, text))).toEqual([]);
});

/** The position of the message among the arguments. */
const FAULT_MAKERS: Readonly<Record<string, number>> = { invalid: 0, conflict: 0, notFound: 0, RefusedWork: 0, Fault: 1 };

/** A literal message, with placeholders for its values. */
function messageIn(node: ts.Node | undefined, source: ts.SourceFile): string {
  if (node === undefined) return '';
  if (ts.isStringLiteralLike(node)) return node.text;
  if (!ts.isTemplateExpression(node)) return '';
  const valueOf = (span: ts.TemplateSpan): string => (/^(quote|JSON\.stringify)\(/.test(span.expression.getText(source)) ? '""' : 'x');
  return node.head.text + node.templateSpans.map((span) => valueOf(span) + span.literal.text).join('');
}

/** The Faults that have the text of a standard refusal, and neither its code nor a remedy of their own. */
function uncodedRefusals(node: ts.Node, source: ts.SourceFile): string[] {
  const found: string[] = [];
  node.forEachChild((child) => void found.push(...uncodedRefusals(child, source)));
  if (!ts.isCallExpression(node) && !ts.isNewExpression(node)) return found;
  const at = ts.isIdentifier(node.expression) ? FAULT_MAKERS[node.expression.text] : undefined;
  const refusal = at === undefined ? undefined : refusalOfText(messageIn(node.arguments?.[at], source));
  if (refusal === undefined || new RegExp(`coded\\('${refusal}'\\)|\\b(because|choice)\\(`).test(node.getText(source))) return found;
  const { line } = source.getLineAndCharacterOfPosition(node.getStart(source));
  return [...found, `${source.fileName}:${line + 1} needs coded('${refusal}')`];
}

test('no refusal of our own depends on its text for its remedy', () => {
  const offenders = (path: string, text: string): string[] => {
    const source = ts.createSourceFile(path, text, ts.ScriptTarget.Latest);
    return uncodedRefusals(source, source);
  };
  expect(offenders('new.ts', 'throw conflict(`Pool ${quote(name)} already exists`);')).toEqual(["new.ts:1 needs coded('name-taken')"]);
  const directories = ['apps/incusd/src', 'libs/api/src', 'libs/db/src', 'libs/drivers/src'];
  const sources = directories.flatMap(sourcesIn).filter(({ text }) => text.includes('/fault.js'));
  expect(sources.flatMap(({ path, text }) => offenders(path, text))).toEqual([]);
});
