/** What lies inside an instance, a volume or a bucket. The model keeps only the marker, so each step removes the rest again. */
import assert from 'node:assert/strict';
import { BLANK, type Instance, requireThat, UPLOAD, type Volume, type World } from '../world.js';
import { type Choice, inProject, onMember, type Reasons, type StepKind, UNINTERRUPTED } from './step.js';
import { query } from '../query.js';
import { aBucket, anInstance, aVolume, BUCKET, INSTANCE, type Target, VOLUME } from './targets.js';
import { reasonsAgainstRead } from './volumes.js';
import { isInService } from '../relations.js';

const upload = (url: string): string => `query -X POST ${url} --data-file ${UPLOAD}`;
const hasFiles = ({ type }: Instance | Volume): boolean => type === 'container' || type === 'filesystem';

/** Writes the marker through the API. */
function file(path: string, chooseTarget: typeof anInstance | typeof aVolume): StepKind {
  return {
    weight: 2,
    route: `POST ${path}/files`,
    laterRoutes: [`DELETE ${path}/files`],
    choose(choice) {
      const target = chooseTarget(choice, hasFiles);
      requireThat(hasFiles(target.find(choice.world)), 'a file system');
      const url = `${target.url('/files')}&path=/marker`;
      const isKept = choice.of([true, false]);
      return {
        ...UNINTERRUPTED,
        command: upload(url),
        effect(world) {
          const holder = target.find(world);
          // The fake drivers keep such files in memory.
          if (choice.host.isReal) holder.marker = isKept ? UPLOAD : BLANK;
        },
        async followUp(then) {
          await then.expectText(url, UPLOAD);
          await then.remove(url);
          if (isKept) await then.run(upload(url));
        },
      };
    },
  };
}

function keptExport<T>(path: string, chooseTarget: (choice: Choice) => Target<T>, reasons?: (world: World, owner: T) => Reasons): StepKind {
  return {
    weight: 1,
    route: `POST ${path}/backups`,
    laterRoutes: [`POST ${path}/backups/{backupName}`, `DELETE ${path}/backups/{backupName}`],
    choose(choice) {
      const target = chooseTarget(choice);
      return {
        ...UNINTERRUPTED,
        command: query('POST', target.url('/backups'), { name: 'first', compression_algorithm: 'none' }),
        effect: (world) => target.find(world),
        mayFail: (world) => reasons?.(world, target.find(world)) ?? {},
        async followUp(then) {
          await then.send('POST', target.url('/backups/first'), { name: 'second' });
          await then.expectGone(target.url('/backups/first'));
          const content = await then.run(`query ${target.url('/backups/second/export')}`);
          assert(content.includes('index.yaml'), 'The renamed export has no index');
          await then.remove(target.url('/backups/second'));
        },
      };
    },
  };
}

export const CONTENT_STEPS: Record<string, StepKind> = {
  'write a file': file(INSTANCE, anInstance),
  'write a file of a volume': file(VOLUME, aVolume),
  'keep an export': keptExport(INSTANCE, anInstance),
  'keep an export of a volume': keptExport(VOLUME, aVolume, reasonsAgainstRead),
  'keep an export of a bucket': keptExport(BUCKET, aBucket),
  'write a template': {
    weight: 1,
    route: `POST ${INSTANCE}/metadata/templates`,
    laterRoutes: [`DELETE ${INSTANCE}/metadata/templates`],
    choose(choice) {
      const target = anInstance(choice);
      const url = `${target.url('/metadata/templates')}&path=motd.tpl`;
      return {
        command: upload(url),
        effect: (world) => target.find(world),
        async followUp(then) {
          await then.expectText(url, UPLOAD);
          await then.remove(url);
        },
      };
    },
  },
  exec: {
    weight: 2,
    route: `POST ${INSTANCE}/exec`,
    laterRoutes: [`DELETE ${INSTANCE}/logs/exec-output/{file}`],
    choose(choice) {
      const { isReal } = choice.host;
      // The disks of the real VMs hold no system, so no agent answers.
      const runsCommands = ({ status, type }: Instance): boolean => status === 'Running' && (type === 'container' || !isReal);
      const target = anInstance(choice, runsCommands);
      const text = choice.name('n', 1000);
      const script = isReal ? `echo -n ${text} >/marker; cat /marker` : `echo ${text}`;
      return {
        ...UNINTERRUPTED,
        command: query('POST', target.url('/exec'), { command: ['sh', '-c', script], 'record-output': true }),
        effect(world) {
          requireThat(runsCommands(target.find(world)), 'a running instance that runs commands');
          if (isReal) target.find(world).marker = text;
        },
        async followUp(then, output) {
          const { id } = JSON.parse(output) as { id: string };
          const urlOf = (stream: string): string => target.url(`/logs/exec-output/exec_${id}.${stream}`);
          await then.expectText(urlOf('stdout'), text);
          for (const stream of ['stdout', 'stderr']) await then.remove(urlOf(stream));
        },
      };
    },
  },
  'write UEFI variables': {
    weight: 1,
    laterRoutes: [
      `POST ${INSTANCE}/debug/repair`,
      `PATCH ${INSTANCE}/nvram`,
      `PUT ${INSTANCE}/nvram/{guid}/{var}`,
      `DELETE ${INSTANCE}/nvram/{guid}/{var}`,
    ],
    choose(choice) {
      // A VM of its own, because the imported ones have a BIOS.
      const name = 'uefi';
      const instance = choice.instancePlace();
      requireThat(choice.host.isReal, 'a real VM');
      const nvram = (verb: string, rest: string): string => `low-level nvram ${verb} ${name} ${rest} ${inProject(instance)}`;
      return {
        ...UNINTERRUPTED,
        command: `create --empty --vm ${name} --storage ${instance.pool} -d root,size=16MiB ${onMember(instance)}`,
        effect: (world) => requireThat(isInService(world, instance.member), 'a member in service'),
        async followUp(then) {
          await then.run(`low-level repair ${name} rebuild-nvram ${inProject(instance)}`);
          for (const variables of [['BootNext'], ['BootNext', 'Timeout']]) {
            for (const one of variables) await then.run(nvram('set', `${one}=0100 --format=hex`));
            assert.equal(await then.run(nvram('get', 'BootNext --format=hex')), '0100');
            await then.run(nvram('unset', variables.join(' ')));
            await then.expectRefusal(nvram('get', 'BootNext'), /not found/i);
          }
          await then.run(`delete ${name} ${inProject(instance)}`);
        },
      };
    },
  },
  'add a key to a bucket': {
    weight: 1,
    route: `POST ${BUCKET}/keys`,
    laterRoutes: [`PUT ${BUCKET}/keys/{keyName}`, `DELETE ${BUCKET}/keys/{keyName}`],
    choose(choice) {
      const target = aBucket(choice);
      const url = target.url('/keys/guest');
      return {
        ...UNINTERRUPTED,
        command: query('POST', target.url('/keys'), { name: 'guest', role: 'read-only' }),
        effect: (world) => target.find(world),
        async followUp(then) {
          const changed = { ...(await then.read<object>(url)), role: 'admin' };
          await then.send('PUT', url, changed);
          await then.expectFields(url, changed);
          await then.remove(url);
        },
      };
    },
  },
};
