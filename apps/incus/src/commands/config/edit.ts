import type { Instance } from '@incus/api/instances/instance.js';
import type { Server } from '@incus/api/server/server.js';
import { command } from '../../cli/command.js';
import { textFlag } from '../../cli/flags.js';
import { edit as editYaml } from '../../input/text-editor.js';
import { readYaml } from '../../input/yaml-reader.js';
import { yamlOf } from '../../output/render.js';
import type { Subject } from './subject.js';
import { serverOf, subjectOf } from './subject.js';

const HEADER = `### The configuration as YAML. Lines that start with # are ignored.
###
### For example:
### name: instance1
### profiles:
### - default
### config:
###   volatile.eth0.hwaddr: 10:66:6a:e9:f8:7f
### devices:
###   homedir:
###     path: /extra
###     source: /home/user
###     type: disk
### ephemeral: false
###
### The name is shown but cannot be changed`;

export const edit = command({
  name: 'edit',
  usage: '[<remote>:][<instance>[/<snapshot>]]',
  short: 'Edit instance or server configurations as YAML',
  example: `incus config edit <instance> < instance.yaml
    Take the instance's configuration from a file.`,
  arity: [0, 1],
  flags: { target: textFlag('Cluster member name') },
  async run({ cli, args, flags }) {
    const subject = await subjectOf(cli, args[0] ?? '');
    if (subject.kind === 'server') return editServer(subject, flags.target);
    if (flags.target !== '') throw new Error('--target cannot be used with instances');
    const { client, url } = subject;
    const [shape, putShape] =
      subject.kind === 'snapshot' ? (['InstanceSnapshot', 'InstanceSnapshotPut'] as const) : (['Instance', 'InstancePut'] as const);
    let etag = '';
    const current = async (): Promise<string> => {
      const found = await client.get<Instance>(url);
      ({ etag } = found);
      // What comes from profiles is not for editing.
      const { expanded_config: _config, expanded_devices: _devices, ...own } = found.value;
      return `${HEADER}\n\n${yamlOf(own, shape)}`;
    };
    await editYaml(current, async (text) => {
      await (await client.operation('PUT', url, await readYaml<object>(text, putShape), { etag })).wait();
    });
  },
});

async function editServer(subject: Subject, target: string): Promise<void> {
  const client = await serverOf(subject.client, target);
  let etag = '';
  const current = async (): Promise<string> => {
    const found = await client.get<Server>('/1.0');
    ({ etag } = found);
    return yamlOf(found.value, 'ServerPut');
  };
  await editYaml(current, async (text) => client.put('/1.0', await readYaml<object>(text, 'ServerPut'), { etag }));
}
