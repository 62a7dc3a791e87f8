import { mkdir, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build } from 'esbuild';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
let bundled: Promise<URL> | undefined;

/** The worker's code from the sources as they are now: a worker cannot load TypeScript, and what is compiled may be older. */
export function bundledWorker(): Promise<URL> {
  bundled ??= bundle();
  return bundled;
}

async function bundle(): Promise<URL> {
  // Inside the tree, so that what is not bundled is found.
  const folder = join(ROOT, '.build', 'engines');
  await mkdir(folder, { recursive: true });
  const { outputFiles } = await build({
    entryPoints: [join(ROOT, 'libs/cluster/src/runtime/worker/main.ts')],
    write: false,
    bundle: true,
    platform: 'node',
    format: 'cjs',
    target: 'node26',
    conditions: ['source'],
    // gRPC is bundled, as in the daemon: otherwise each of many threads would load its hundred files.
    external: ['koffi'],
    define: { 'import.meta.url': '__filename' },
    // Ours are packages too, but only as sources.
    plugins: [
      {
        name: 'ours from their sources',
        setup: (plugin) => {
          plugin.onResolve({ filter: /^@incus\// }, ({ path }) => {
            const [, lib, file] = /^@incus\/([a-z]+)\/(.*)\.js$/.exec(path) ?? [];
            return { path: join(ROOT, 'libs', lib ?? '', 'src', `${file}.ts`) };
          });
        },
      },
    ],
    logLevel: 'warning',
  });
  const [output] = outputFiles;
  if (output === undefined) throw new Error('nothing was bundled');
  // Named by what is in it, and put there in one step: several runs may do so at once.
  const outfile = join(folder, `raft-worker-${output.hash.replaceAll(/\W/g, '')}.cjs`);
  await writeFile(`${outfile}.${process.pid}`, output.contents);
  await rename(`${outfile}.${process.pid}`, outfile);
  return pathToFileURL(outfile);
}
