import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { Delete, Get, Head, Post } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { invalid } from '@incus/base/fault.js';
import { parseFileMode } from '@incus/api/values/file-mode.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { Caller } from '../access/caller.js';
import { readAll } from '../http/body.js';
import { withLxdNames } from '../http/lxd-headers.js';
import { headerText, hijacked, raw, type RawBody, type Reply, sync } from '../http/reply.js';
import { CallerOf, HttpRequest, PathNames, QueryOf } from '../http/request.js';
import { isUnchanged, rangeOf } from '../http/file-reply.js';
import type { FileTrees } from './file-tree.js';
import { type FileFacts, type FileRead, TreeFiles } from './tree-files.js';

const SMALL_BYTES_MAX = 1024 * 1024;

type Names = Readonly<Record<string, string>>;

/** `…/files?path=…`, below whatever has a tree of files: one small class for each gives it its address. */
export abstract class FilesController {
  constructor(private readonly trees: FileTrees) {}

  @Get()
  async get(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathNames names: Names,
    @QueryOf query: URLSearchParams,
  ): Promise<Reply> {
    const path = pathOf(query);
    let size = 0;
    let range: Range = { kind: 'all' };
    const found = await (await this.files(caller, names, path)).read(path, (sizeBytes, facts) => {
      size = sizeBytes;
      range = rangeOf(request.raw, sizeBytes, modifiedText(facts));
      return range.kind === 'part' ? range : { first: 0, last: range.kind === 'impossible' ? -1 : sizeBytes - 1 };
    });
    const headers = headersOf(found.facts);
    if (found.kind === 'directory') return sync(found.names, undefined, headers);
    if (isUnchanged(request.raw, modifiedText(found.facts))) return unchanged(found, { ...headers, ...dispositionOf(path) });
    return raw(partOf(found, range, size, { fileName: baseName(path), headers }));
  }

  @Head()
  async head(@CallerOf caller: Caller, @PathNames names: Names, @QueryOf query: URLSearchParams): Promise<Reply> {
    const path = pathOf(query);
    // A mount point itself is an entry of its directory.
    const facts = await (await this.files(caller, names, posix.dirname(path))).facts(path);
    const type = facts.type === 'file' ? 'application/octet-stream' : 'application/json';
    const length = facts.type === 'file' ? { 'content-length': String(facts.sizeBytes) } : {};
    // Fastify would count the bytes of the body that is not sent.
    return hijacked(async (response) => void response.writeHead(200, { ...headersOf(facts), 'content-type': type, ...length }).end());
  }

  @Post()
  @RouteConfig({ body: 'stream' })
  async post(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathNames names: Names,
    @QueryOf query: URLSearchParams,
  ): Promise<Reply> {
    const path = pathOf(query);
    const files = await this.files(caller, names, path);
    const body = (request.body ?? []) as AsyncIterable<Buffer>;
    const type = headerOf(request, 'x-incus-type') ?? 'file';
    const owner = { uid: numberHeader(request, 'x-incus-uid'), gid: numberHeader(request, 'x-incus-gid'), mode: modeHeader(request) };
    const write = headerOf(request, 'x-incus-write') ?? 'overwrite';
    if (write !== 'overwrite' && write !== 'append' && write !== 'x-replace') throw invalid(`Bad file write mode: ${write}`);
    if (type === 'file' && write === 'x-replace') await files.replaceFile(path, body, owner);
    else if (type === 'file') await files.writeFile(path, await wholeIfSmall(request, body), { ...owner, append: write === 'append' });
    else if (type === 'symlink') await files.makeSymlink(path, body);
    else if (type === 'directory') await files.makeDirectory(path, owner);
    else throw invalid(`Bad file type: ${type}`);
    return sync();
  }

  @Delete()
  async remove(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathNames names: Names,
    @QueryOf query: URLSearchParams,
  ): Promise<Reply> {
    const files = await this.files(caller, names, pathOf(query));
    if (isTrue(headerOf(request, 'x-incus-force'))) await files.removeTree(pathOf(query), caller.signal);
    else await files.remove(pathOf(query));
    return sync();
  }

  private async files(caller: Caller, names: Names, path: string): Promise<TreeFiles> {
    const tree = await this.trees.find(caller, names);
    tree.requireServed?.(path);
    return new TreeFiles(tree);
  }
}

/** A file is emptied when it is opened. A small body is received before that, so that its interruption changes nothing. */
async function wholeIfSmall(request: FastifyRequest, body: AsyncIterable<Buffer>): Promise<AsyncIterable<Buffer>> {
  const length = Number(headerOf(request, 'content-length'));
  return length > 0 && length <= SMALL_BYTES_MAX ? Readable.from([await readAll(body, SMALL_BYTES_MAX)]) : body;
}

type Range = ReturnType<typeof rangeOf>;

const dispositionOf = (path: string): Record<string, string> => ({
  'content-disposition': `inline;filename=${headerText(baseName(path))}`,
});

/** Fastify would give it the type of a body, which it has not. */
function unchanged(found: Extract<FileRead, { kind: 'content' }>, headers: Readonly<Record<string, string>>): Reply {
  if (!Buffer.isBuffer(found.content)) found.content.destroy();
  const modified = modifiedText(found.facts);
  return hijacked(async (response) => void response.writeHead(304, { ...headers, 'last-modified': modified }).end());
}

/** @param common What every answer about the file says. */
function partOf(
  found: Extract<FileRead, { kind: 'content' }>,
  range: Range,
  size: number,
  common: { readonly fileName: string; readonly headers: Readonly<Record<string, string>> },
): RawBody {
  const headers = { ...common.headers, 'last-modified': modifiedText(found.facts) };
  if (range.kind === 'impossible') {
    if (!Buffer.isBuffer(found.content)) found.content.destroy();
    const refusal = { 'content-range': `bytes */${size}`, 'x-content-type-options': 'nosniff' };
    const body = 'invalid range: failed to overlap\n';
    return { ...common, status: 416, contentType: 'text/plain; charset=utf-8', body, headers: { ...headers, ...refusal } };
  }
  const { first, last } = found.part;
  const whole = { ...common, body: found.content, contentLength: last - first + 1 };
  if (range.kind === 'all') return { ...whole, headers: { ...headers, 'accept-ranges': 'bytes' } };
  return { ...whole, status: 206, headers: { ...headers, 'accept-ranges': 'bytes', 'content-range': `bytes ${first}-${last}/${size}` } };
}

const modifiedText = (facts: FileFacts): string => new Date(facts.modifiedMs).toUTCString();

/** Relative paths start at the root, as there is no other place they could start at. */
function pathOf(query: URLSearchParams): string {
  const path = query.get('path') ?? '';
  if (path === '') throw invalid('Missing path argument');
  if (path.includes('\0')) throw invalid('Invalid path');
  return path.startsWith('/') ? path : `/${path}`;
}

const baseName = (path: string): string => path.replace(/\/+$/, '').split('/').at(-1) ?? '';

function headerOf(request: FastifyRequest, name: string): string | undefined {
  const value = request.headers[name];
  return typeof value === 'string' && value !== '' ? value : undefined;
}

/** Headers for owner and mode that cannot be read mean "leave as it is", as in Incus. */
function numberHeader(request: FastifyRequest, name: string): number | undefined {
  const value = Number(headerOf(request, name) ?? '-1');
  return Number.isInteger(value) && value >= 0 ? value : undefined;
}

const modeHeader = (request: FastifyRequest): number | undefined => parseFileMode(headerOf(request, 'x-incus-mode') ?? '');

const headersOf = (facts: FileFacts): Record<string, string> =>
  withLxdNames({
    'X-Incus-uid': String(facts.uid),
    'X-Incus-gid': String(facts.gid),
    'X-Incus-mode': (facts.mode & 0o777).toString(8).padStart(4, '0'),
    'X-Incus-modified': goTime(facts.modifiedMs),
    'X-Incus-type': facts.type,
  });

/** Go's default text form of a time, which clients parse: `2024-01-02 03:04:05 +0000 UTC`. */
const goTime = (ms: number): string => `${new Date(ms).toISOString().slice(0, 19).replace('T', ' ')} +0000 UTC`;
