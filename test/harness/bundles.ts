import { mkdir, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, type Plugin } from 'esbuild';

/** From here, and from where this is bundled to itself. */
const ROOT = fileURLToPath(new URL('../..', import.meta.url));

export interface Programs {
  readonly member: string;
  readonly worker: string;
}

/** The programs of a member from the sources as they are now; what is compiled may be older, or change under a long run. */
export async function bundlePrograms(): Promise<Programs> {
  const [member, worker] = await Promise.all([bundle('test/harness/member.ts'), bundle('libs/cluster/src/runtime/worker/main.ts')]);
  return { member, worker };
}

const oursFromSources: Plugin = {
  name: 'ours from their sources',
  setup: (plugin) => {
    plugin.onResolve({ filter: /^@incus\// }, ({ path }) => {
      const [, lib, file] = /^@incus\/([a-z]+)\/(.*)\.js$/.exec(path) ?? [];
      return { path: join(ROOT, 'libs', lib ?? '', 'src', `${file}.ts`) };
    });
  },
};

async function bundle(entry: string): Promise<string> {
  // Inside the tree, so that what is not bundled is found.
  const folder = join(ROOT, '.build', 'harness');
  await mkdir(folder, { recursive: true });
  const { outputFiles } = await build({
    entryPoints: [join(ROOT, entry)],
    write: false,
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'node26',
    conditions: ['source'],
    packages: 'external',
    plugins: [oursFromSources],
    logLevel: 'warning',
  });
  const [output] = outputFiles;
  if (output === undefined) throw new Error('nothing was bundled');
  // Named by what is in it, and put there in one step: several runs may do so at once.
  const outfile = join(folder, `${entry.replaceAll(/\W/g, '-')}-${output.hash.replaceAll(/\W/g, '')}.mjs`);
  await writeFile(`${outfile}.${process.pid}`, output.contents);
  await rename(`${outfile}.${process.pid}`, outfile);
  return outfile;
}
