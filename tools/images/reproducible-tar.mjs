import { execFileSync } from 'node:child_process';

/** Packs `names` of a folder. The same input gives the same bytes, and so an image the same fingerprint. @param compress As tar's own flag, such as `-J`. */
export function packReproducibly(folder, archive, names, compress = []) {
  const owner = ['--owner=0', '--group=0', '--numeric-owner'];
  execFileSync('tar', ['--sort=name', '--mtime=@1700000000', ...owner, '-C', folder, ...compress, '-cf', archive, ...names], {
    stdio: ['ignore', 'ignore', 'pipe'],
  });
}
