/** Commands and flags that Incus 7.0 added to the client, against real daemons, and beside the stock client where it has the same. */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { type Client, type CommandResult, programOf, stockClient70, TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort, freePort } from '../fixtures/free-port.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { machinesAreUsable } from '../fixtures/machine.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

let daemon: TestDaemon;
let other: TestDaemon;
let address: string;
let otherAddress: string;

/** `incus` is the client, and `other` is ours on the socket of the second daemon. */
function shell(script: string, client: Client = 'ours'): CommandResult {
  const env = { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, `client-${client}`) };
  const functions = `incus() { ${programOf(client)} "$@"; }; other() { INCUS_DIR=${other.dir} ${programOf('ours')} "$@"; }
    pair() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-384 -nodes -keyout $1.key -out $1.crt -subj /O=Test/CN=$1 2>&1; }`;
  const options = { cwd: daemon.dir, env, encoding: 'utf8', input: '' } as const;
  const { status, stdout, stderr } = spawnSync('bash', ['-e', '-o', 'pipefail', '-c', `${functions}\n${script}`], options);
  return { status: status ?? 128, stdout, stderr };
}

function ok(script: string, client: Client = 'ours'): string {
  const { status, stdout, stderr } = shell(script, client);
  if (status !== 0) throw new Error(`${script}: exit status ${status}\n${stderr}`);
  return stdout;
}

const refusal = (script: string): string => shell(script).stderr;
const withStock = describeIf(stockClient70() !== undefined, 'needs the 7.0 client');

beforeAll(async () => {
  [daemon, other] = await Promise.all([TestDaemon.start({ name: 'client-70' }), TestDaemon.start({ name: 'client-70-other' })]);
  [address, otherAddress] = [`127.0.0.1:${await freeClusterPort()}`, `127.0.0.1:${await freeClusterPort()}`];
  ok(`incus storage create p dir
    incus storage volume create p v
    incus profile device add default root disk path=/ pool=p
    incus config set core.https_address=${address}
    other config set core.https_address=${otherAddress}
    incus create --empty c1
    mkdir -p t/sub out; echo a > t/sub/f; ln -s sub/f t/l; ln -s t tl; ln -s t/sub/f fl
    chown -hR 7:8 t; chmod 751 t/sub/f; chmod 750 t/sub; touch -h -d 2020-01-02 t/sub/f t/sub t/l t`);
});
afterAll(async () => {
  for (const one of [daemon, other]) await one.discard();
});

const VOLUME = 'storage-pools/p/custom/default_v';
const listAndEmpty = (directory: string): string =>
  `find ${directory} -mindepth 1 -printf '%y %P %U:%G %m %TY %l\\n' | sort; rm -rf ${directory}/*`;

withStock('files', () => {
  function expectSame(script: string): void {
    const ours = ok(script);
    expect(ours).not.toBe('');
    expect(ours).toBe(ok(script, '7.0'));
  }

  test.each([
    '-a t p v/n',
    '-a t/ p v/',
    '-a t/. p v/',
    '-rH tl p v/',
    '-rL t p v/',
    '-P fl p v/x',
    '-L fl p v/',
    '-a t/sub/f p v/x',
    '-a --uid=3 --mode=700 t p v/n',
    '-rLp t p v/a/b/',
  ])('push %s does what the stock client does', (args) => expectSame(`incus storage volume file push -q ${args}; ${listAndEmpty(VOLUME)}`));

  test.each(['-a v/t out/n', '-aL v/t out', '-a v/t/. out', '-rH v/tl out', '-rP v/tl out', '-H v/fl out/x', '-a v/t/sub/f out/x'])(
    'pull %s does what the stock client does',
    (args) => expectSame(`cp -a t tl fl ${VOLUME}; incus storage volume file pull -q p ${args}; ${listAndEmpty('out')}; rm -r ${VOLUME}/*`),
  );

  test('without the flags of 7.0, -r copies into the target and keeps owners', () => {
    expect(ok(`incus storage volume file push -rp t p v/n; ${listAndEmpty(VOLUME)}`)).toContain('f n/t/sub/f 7:8');
  });

  test('a second pull replaces a link of the first, and writes nothing through it', () => {
    const shown = ok(`mkdir outside ${VOLUME}/d; ln -s $PWD/outside ${VOLUME}/d/e
      incus storage volume file pull -a p v/d out
      rm ${VOLUME}/d/e; mkdir ${VOLUME}/d/e; touch ${VOLUME}/d/e/file
      incus storage volume file pull -a p v/d out
      find outside out -type f; rm -r out/* ${VOLUME}/*`);
    expect(shown).toBe('out/d/e/file\n');
  });

  test('-L ends at a loop of links', () => {
    ok(`mkdir loop; ln -s . loop/self; cp -a loop ${VOLUME}`);
    expect(refusal('incus storage volume file push -rL loop p v/n')).toContain('leads to a directory that contains it');
    expect(refusal('incus storage volume file pull -rL p v/loop out')).toContain('too many levels of symbolic links');
  });

  test('delete --force removes links, not their targets, from an instance', () => {
    const root = 'storage-pools/p/containers/c1/rootfs';
    const shown =
      ok(`mkdir -p ${root}/kept ${root}/tree/in; touch ${root}/kept/file; ln -s /kept ${root}/tree/in/link; ln -s kept ${root}/link
      incus file delete -f c1/tree c1/link/
      find ${root} -mindepth 1 -printf '%P\\n'`);
    expect(shown).toBe('kept\nkept/file\n');
  });
});

(machinesAreUsable() ? withStock : describeIf(false, 'needs root and QEMU on x86_64'))('a VM', () => {
  const boot = 'incus low-level secureboot';
  beforeAll(() => {
    ok(`incus create --empty --vm v1 -d root,size=16MiB -c security.secureboot=false; pair a; pair b; cat a.crt b.crt > ab.crt`);
  });

  test('secureboot changes its lists as the stock client does', () => {
    const script = `${boot} add v1 db ab.crt; ${boot} add v1 db ab.crt --bundle --skip --owner microsoft; ${boot} add v1 db a.key -t sha384
      ${boot} list v1 db -f csv -c tOFsS; ${boot} export v1 db - | tee db.pem
      ${boot} import v1 dbx db.pem; ${boot} remove v1 dbx --all --type x509; ${boot} list v1 dbx -f csv
      ${boot} import v1 mok b.crt; incus low-level nvram get v1 shim_lock:MokList -f efivarfs | od -x
      ${boot} remove v1 db $(openssl x509 -in a.crt -outform der | sha256sum | cut -c1-12); ${boot} list v1 db -f csv
      for list in db dbx mok; do ${boot} remove v1 $list --all; done`;
    const ours = ok(script);
    expect(ours).toContain('"CN=b,O=Test"');
    expect(ours).toBe(ok(script, '7.0'));
  });

  test.each([
    ['add v1 pk ab.crt --bundle', 'Only one PK certificate'],
    ['add v1 kek a.key', 'as either PEM or DER'],
    ['add v1 kek a.key -t sha256', 'Cannot store a signature'],
    [`add v1 dbt a.crt; ${boot} add v1 dbt a.crt`, 'already present'],
    ['import v1 dbt b.crt', 'use --force'],
    ['export v1 dbt a.crt', 'already exists'],
    ['remove v1 dbt ffffffffffff', 'No signature matches'],
    ['remove v1 dbt', 'either a fingerprint or --all'],
  ])('secureboot %s is refused', (line, reason) => expect(refusal(`${boot} ${line}`)).toContain(reason));

  test('--override-boot sets BootNext before the start', () => {
    const option = `{attributes: [NON_VOLATILE], data: {active: true, category: boot, description: Mine, paths: [['\\\\a.efi']]}}`;
    // The start fails, so that the firmware does not use the variable up.
    ok(`incus low-level nvram set v1 "Boot001A=${option}"
      mkdir gone; incus config device add v1 gone disk source=$PWD/gone path=/mnt; rmdir gone`);
    expect(refusal('incus start v1 --override-boot=5')).toContain('Unknown boot option 5');
    expect(shell('echo 26 | incus start v1 --override-boot').stdout).toMatch(/26 +\| Mine/);
    expect(ok('incus low-level nvram get v1 BootNext -f hex')).toBe('1a00');
  });
});

describe('small flags', () => {
  test('export overwrites a file only with --force', () => {
    ok('incus export c1 c1.tar; incus export c1 c1.tar --force --root-only');
    expect(refusal('incus export c1 c1.tar')).toContain('already exists');
  });

  test('an ISO volume is exported as its ISO', () => {
    const script = 'head -c 1M /dev/urandom > in.iso; incus storage volume import p in.iso disc; incus storage volume export p disc';
    expect(shell(`${script}; cmp in.iso disc.iso`).status).toBe(0);
  });

  test('profile assign takes several arguments, or --no-profiles', () => {
    const shown = ok(`incus profile create second -q; incus create --empty -q c2 -s p
      incus profile assign c2 default second -q; incus list c2 -c P -f csv
      incus profile assign c2 --no-profiles; incus list c2 -c nP -f csv`);
    expect(shown).toBe('"default\nsecond"\nAll profiles removed from c2\nc2,\n');
  });

  test('info shows secrets only with --show-sensitive', () => {
    ok('incus config set user.token=hidden');
    expect(ok('incus info --show-sensitive')).toContain('user.token: hidden');
    expect(ok('incus info')).toMatch(/user.token: SENSITIVE\napi_extensions_count: \d+\n[^]* certificate: ""/);
  });

  test('generated metadata can be imported', () => {
    const shown = ok(`printf 'Tiny\\n1\\n\\nvax\\namd64\\n\\n' | incus image generate-metadata meta.tar.xz
      tar -cf rootfs.tar t; incus image import meta.tar.xz rootfs.tar --alias generated; incus image info generated`);
    expect(shown).toMatch(/Architecture: x86_64[^]*description: Tiny 1 \(default\) \(amd64\) \(\d{12}\)/);
  });
});

describe('remotes', () => {
  test('a remote with several addresses and a certificate of its own uses the address that answers', async () => {
    const silent = `127.0.0.1:${await freePort()}`;
    ok(
      `pair own; openssl pkcs12 -export -in own.crt -inkey own.key -out own.p12 -passout pass:secret; other config trust add-certificate own.crt`,
    );
    expect(refusal(`echo wrong | incus remote add far ${otherAddress} --tls-p12 own.p12`)).toContain('Wrong password');
    expect(shell(`incus remote add far ${silent} --tls-cert own.crt --tls-key own.key`).status).toBe(1);
    expect(readdirSync(join(daemon.dir, 'client-ours/clientcerts'))).toEqual([]);
    const shown = ok(`echo secret | incus remote add first ${silent} ${otherAddress} --accept-certificate --tls-p12 own.p12
      incus remote rename first far
      incus remote set-urls far ${silent} ${otherAddress}
      INCUS_REMOTE=far incus config get core.https_address
      incus remote list -f csv -c u; incus remote get-default`);
    expect(shown).toMatch(new RegExp(`^${otherAddress}\\n[^]*${otherAddress} \\(last\\)[^]*\\nlocal\\n$`));
    expect(existsSync(join(daemon.dir, 'client-ours/client.crt'))).toBe(false);
  });

  test('list --all-remotes skips a remote that is down', () => {
    const { stdout, stderr } = shell(`incus remote add down unix://${daemon.dir}/unix.socket; incus remote set-urls down unix:///nowhere
      incus list --all-remotes c1 -f csv; incus remote remove down`);
    expect([stdout, stderr]).toEqual([expect.stringMatching(/^local,c1,STOPPED/), expect.stringMatching(/^Skipping remote "down"/)]);
  });

  test('image copy --reuse takes an alias from the old image', async () => {
    const { metadataPath } = await busyboxImage(daemon.dir, { compression: 'gz' });
    ok(`incus image import ${metadataPath} far: --alias generated`);
    ok('incus image copy generated far: --copy-aliases --reuse --mode=relay');
    expect(ok('incus image info far:generated')).toContain('Tiny 1');
  });

  test('with keepalive, commands share a proxy that ends when it is idle', async () => {
    const sockets = (): string[] => readdirSync(join(daemon.dir, 'client-ours/keepalive'));
    ok('incus remote set-keepalive far 1; incus list far:');
    await until(() => sockets().length === 1, 30_000, 'the proxy to listen');
    const connections = (): string[] => ok(`ss -tanH dst ${otherAddress}`).match(/127\.0\.0\.1:\d+/g) ?? [];
    const before = connections();
    expect(ok('incus image list far: -c l -f csv; incus remote set-keepalive far 0')).toContain('generated');
    expect(connections().filter((end) => !before.includes(end))).toEqual([]);
    await until(() => sockets().length === 0, 30_000, 'the proxy to end');
  });

  test('servers with a replaced certificate form a cluster by "cluster join", and restart', async () => {
    ok('pair one; pair two');
    expect(refusal('incus admin update-certificate one.crt two.key')).toContain('is not the private key');
    ok(`incus admin update-certificate one.crt one.key; other admin update-certificate two.crt two.key
      cp two.crt client-ours/servercerts/far.crt; incus config trust add-certificate own.crt
      incus cluster enable m1; printf '\\nm2\\nyes\\n\\n\\n' | incus cluster join local: far:`);
    expect(refusal('incus admin update-certificate one.crt one.key')).toContain('incus cluster update-certificate');
    await other.stop();
    await other.launch();
    expect(ok('incus cluster list far: -f csv -c n')).toBe('m1\nm2\n');
    expect(shell('incus network list --target m2').status).toBe(0);
    expect(refusal('incus network list --target m3')).toContain('Cluster member not found');
  });
});
