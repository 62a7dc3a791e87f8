import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { extname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { stdinIsTerminal } from '../../input/key-values.js';
import { editFile } from '../../input/text-editor.js';
import { pullFiles } from './pull.js';
import { pushFiles } from './push.js';
import { type FilePlace, instancePlace } from './remote-files.js';
import { lookAt } from '../../config/looking.js';

export const edit = command({
  name: 'edit',
  usage: '[<remote>:]<instance>/<path>',
  short: 'Edit files in instances',
  arity: [1, 1],
  run: ({ cli, args }) =>
    editRemoteFile(
      cli,
      instancePlace(cli, args[0]!, () => `Invalid target ${args[0]!}`),
    ),
});

/** In the user's editor, or from what stands on standard input. */
export async function editRemoteFile(cli: Cli, file: FilePlace): Promise<void> {
  if (!stdinIsTerminal()) {
    await once(process.stdin, 'readable');
    if (process.stdin.readableLength === 0) throw new Error('The input is empty. Nothing was changed. To empty the file, use "file push"');
    return save(cli, file, '-');
  }
  const dir = mkdtempSync(join(tmpdir(), 'incus_file_edit_'));
  const local = join(dir, `edit${extname(file.path)}`);
  try {
    const client = await cli.server(file.remote);
    await lookAt(client, file.url);
    await pullFiles(cli, [{ text: file.path, place: file }], local, { 'create-dirs': false, recursive: false });
    editFile(local);
    // Files have no preconditions.
    await lookAt(client, file.url);
    await save(cli, file, local);
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

/** Replaces the file whole where the server can, so that a full disk leaves its former content. */
async function save(cli: Cli, file: FilePlace, source: string): Promise<void> {
  const client = await cli.server(file.remote);
  if (!(await client.hasExtension('x_file_replace')))
    return pushFiles(cli, [source], file, { recursive: false, 'create-dirs': false, uid: -1, gid: -1, mode: '', keepOwnership: true });
  const content = source === '-' ? await buffer(process.stdin) : readFileSync(source);
  await client.post(`${file.url}/files`, content, { query: { path: file.path }, headers: { 'x-incus-write': 'x-replace' } });
}
