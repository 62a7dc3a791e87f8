/** `npm run bench:real-host`: a launch and the first command, beside stock Incus 7.0 on the emulated server of test/real-host. */
import { execFileSync } from 'node:child_process';
import { dirname } from 'node:path';
import { parseArgs } from 'node:util';
import { newServer, startServer, stopServer } from '../real-host/saved-states.js';
import { conditionsWhenQuiet, writeResult } from './result-files.mjs';

interface Side {
  readonly name: string;
  /** The shell command of its own client. */
  readonly incus: string;
}

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '9' }, 'no-write': { type: 'boolean' } } });
const ROUNDS = Number(values.rounds);
if (!Number.isInteger(ROUNDS) || ROUNDS < 1) throw new Error('--rounds takes a positive number');
/** The first launch unpacks the image, and the emulator has to translate the code. */
const WARM_UP_ROUNDS = 2;
const POOLS = { dir: 'default', btrfs: 'btrfs' };
const STOCK_STATE = 'INCUS_DIR=/var/lib/stock';
/** Waits for a second that the CPU spends mostly idle, so that no side pays for the background work of the other. */
const UNTIL_IDLE = `idle() { read -r _ _ _ _ "$1" _ </proc/stat; }
  until idle before; sleep 1; idle after; ((after - before > 75)); do :; done`;

const stockDaemon = process.env['INCUS_STOCK_DAEMON_70'] ?? '';
const stockClient = process.env['INCUS_STOCK_CLIENT_70'] ?? '';
if (stockDaemon === '' || stockClient === '') throw new Error('Stock Incus 7.0 is not available for this host');
const ours: Side = { name: 'ours', incus: 'incus' };
const stock: Side = { name: 'stock', incus: `${STOCK_STATE} INCUS_CONF=/root/stock ${stockClient}` };

const median = (times: readonly number[]): number => times.toSorted((a, b) => a - b)[times.length >> 1] ?? Number.NaN;

const server = newServer();
try {
  await startServer(server, 'initialized');
  // A kept server may be prepared already.
  if ((await server.run('systemctl is-active stock')).status !== 0) {
    await startStock();
    for (const { incus } of [ours, stock]) await server.ok(`${incus} storage create btrfs btrfs size=1GiB`);
  }
  // Each launch checks it.
  const conditions = await conditionsWhenQuiet({ hasApparmor: true });
  const rows = [];
  for (const [driver, pool] of Object.entries(POOLS)) rows.push(await compare(driver, pool));
  const text = `## A server with systemd and AppArmor

\`npm run bench:real-host\`, ${ROUNDS} rounds. ${conditions}
The packages and stock Incus take turns on one emulated Debian 13 with one CPU, so only the ratios carry over to real hardware.
Each side's own client launches a BusyBox container on a bridge, and runs \`true\` in it.

| Pool | Ours | Stock ${await server.ok(`${stockDaemon} --version`)} | Ratio | Target |
|---|---|---|---|---|
${rows.join('\n')}`;
  console.log(text);
  writeResult('real-host', text);
} finally {
  await stopServer(server);
}

/** Its packages conflict with ours, so it runs unpacked. Its libraries must keep their paths. */
async function startStock(): Promise<void> {
  const archive = server.emulator.path('stock.tar');
  execFileSync('tar', ['-cPf', archive, stockDaemon, stockClient, `${dirname(stockDaemon)}/usr/lib`]);
  const [brought] = await server.bring(archive);
  await server.ok(`tar -xPf ${brought}
    systemd-run --unit stock --property Delegate=yes --property TasksMax=infinity --setenv ${STOCK_STATE} ${stockDaemon}
    ${stock.incus} admin waitready
    ${stock.incus} admin init --minimal
    ${stock.incus} image import /var/tmp/image.tar.xz --alias busybox`);
}

async function compare(driver: string, pool: string): Promise<string> {
  const rounds = [];
  for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++)
    rounds.push({ ours: await launch(ours, pool, round), stock: await launch(stock, pool, round) });
  const measured = rounds.slice(WARM_UP_ROUNDS);
  const our = median(measured.map((round) => round.ours));
  const their = median(measured.map((round) => round.stock));
  return `| \`${driver}\` | ${our.toFixed(1)} s | ${their.toFixed(1)} s | ${(our / their).toFixed(2)}x | ≤ 0.25x |`;
}

/** @returns Seconds, by the server's clock. */
async function launch({ name, incus }: Side, pool: string, round: number): Promise<number> {
  const container = `${name}-${pool}-${round}`;
  const output = await server.ok(`${UNTIL_IDLE}
    began=$EPOCHREALTIME
    ${incus} launch --quiet busybox ${container} --storage ${pool}
    ${incus} exec ${container} -- true
    echo $began $EPOCHREALTIME
    cat /proc/$(${incus} list ${container} -f csv -c p)/attr/current
    ${incus} delete --force ${container}`);
  if (!/\((enforce|mixed)\)$/.test(output)) throw new Error(`Container "${container}" has no AppArmor profile: ${output}`);
  const [began, ended] = output.split(/\s/);
  return Number(ended) - Number(began);
}
