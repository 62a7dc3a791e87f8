import { dirname, join } from 'node:path';
import { parseFileMode } from '@incus/api/values/file-mode.js';
import type { ImageMetadataTemplate } from '@incus/api/images/image-metadata.js';
import { faultFrom, invalid } from '@incus/base/fault.js';
import { readDocument, SHORT_DOCUMENT_MAX } from '../../documents/read-document.js';
import { ConfinedTree, type NewFile } from '../archive/confined-tree.js';
import { mkdir, rm, writeFile } from '../../host/lanes/files.js';
import { renderTemplate } from './template.js';
import { mapOf, textOf, type Value } from './template-value.js';

/** The trigger: the instance is created, copied or started. */
export type TemplateTrigger = 'create' | 'copy' | 'rename' | 'start';

/** The instance as templates see it. */
export interface TemplateSubject {
  readonly name: string;
  readonly type: 'container' | 'virtual-machine';
  /** Kernel name. */
  readonly architecture: string;
  readonly ephemeral: boolean;
  readonly privileged: boolean;
  /** Expanded. */
  readonly config: Readonly<Record<string, string>>;
  readonly devices: Readonly<Record<string, Readonly<Record<string, string>>>>;
}

export const METADATA_BYTES_MAX = 4 * 1024 * 1024;
const TEMPLATE_BYTES_MAX = 1024 * 1024;

/**
 * Writes the files an image wants written into its instances. Reads `metadata.yaml` and `templates/` of the volume, both
 * hostile, and writes below `rootfs`, hostile as well: through {@link ConfinedTree} only. For containers that do not run.
 *
 * @param volumePath Directory of the volume. Files get the ids they have inside: root file systems are idmapped.
 * @throws Fault naming the template that failed
 */
export async function applyTemplates(volumePath: string, triggers: readonly TemplateTrigger[], subject: TemplateSubject): Promise<void> {
  const templates = await templatesOf(volumePath);
  const due = triggers.flatMap((trigger) => dueTemplates(templates, [trigger]));
  const rootfs = join(volumePath, 'rootfs');
  await forEachTemplate(due, async (one) => {
    if (one.template.create_only && (await ConfinedTree.use(rootfs, (tree) => tree.stat(one.path))) !== undefined) return;
    await ConfinedTree.writeOne(rootfs, one.path, await render(volumePath, one, subject), newFileOf(one));
  });
}

/** Where the agent of a VM looks for rendered templates, below the volume. */
export const AGENT_TEMPLATES = 'config/files';

/**
 * As {@link applyTemplates}, for a VM: its agent writes the files into the guest whenever it starts. So this replaces the
 * files of the last start.
 */
export async function renderForAgent(volumePath: string, triggers: readonly TemplateTrigger[], subject: TemplateSubject): Promise<void> {
  const folder = join(volumePath, AGENT_TEMPLATES);
  await mkdir(dirname(folder), { recursive: true, mode: 0o700 });
  // This refuses a link, which an imported volume may have in its place.
  await ConfinedTree.use(dirname(folder), () => rm(folder, { recursive: true, force: true }));
  const due = dueTemplates(await templatesOf(volumePath), triggers);
  if (due.length === 0) return;
  await mkdir(folder, { mode: 0o700 });
  // By number: one template may serve several paths, each with its own result.
  const templates = new Map<string, object>();
  await forEachTemplate(due, async (one) => {
    const { uid, gid, mode } = newFileOf(one);
    const template = String(templates.size);
    await writeFile(join(folder, `${template}.out`), await render(volumePath, one, subject), { mode: 0o400 });
    const octal = `0${mode.toString(8).padStart(3, '0')}`;
    templates.set(one.path, { template, create_only: one.template.create_only, uid: String(uid), gid: String(gid), mode: octal });
  });
  // JSON is YAML.
  await writeFile(join(folder, 'metadata.yaml'), JSON.stringify({ templates: Object.fromEntries(templates) }), { mode: 0o400 });
}

interface DueTemplate {
  readonly path: string;
  readonly template: ImageMetadataTemplate;
  readonly trigger: TemplateTrigger;
}

type Templates = Readonly<Record<string, ImageMetadataTemplate | null>>;

/** Instances that start together mostly have the same image. */
let lastParsed: { readonly file: Buffer; readonly templates: Templates } | undefined;

async function templatesOf(volumePath: string): Promise<Templates> {
  const file = await ConfinedTree.readOne(volumePath, 'metadata.yaml', METADATA_BYTES_MAX);
  if (file === undefined) return {};
  if (lastParsed?.file.equals(file) === true) return lastParsed.templates;
  const { templates } = await readDocument('imageMetadata', file);
  if (file.length <= SHORT_DOCUMENT_MAX) lastParsed = { file, templates };
  return templates;
}

/** Each with the last of the triggers that it is for. */
function dueTemplates(templates: Templates, triggers: readonly TemplateTrigger[]): DueTemplate[] {
  return Object.entries(templates).flatMap(([path, template]) => {
    const trigger = triggers.findLast((one) => template?.when.includes(one));
    return template === null || trigger === undefined ? [] : [{ path, template, trigger }];
  });
}

/** @throws Fault naming the template that failed */
async function forEachTemplate(due: readonly DueTemplate[], work: (one: DueTemplate) => Promise<void>): Promise<void> {
  for (const one of due) {
    await work(one).catch((error: unknown) => {
      throw faultFrom(`Failed to apply template ${JSON.stringify(one.path)}`, error);
    });
  }
}

async function render(volumePath: string, due: DueTemplate, subject: TemplateSubject): Promise<string> {
  const source = await ConfinedTree.readOne(join(volumePath, 'templates'), due.template.template, TEMPLATE_BYTES_MAX);
  if (source === undefined) throw invalid('Failed to read template file');
  return renderTemplate(source.toString('utf8'), variablesFor(due, subject));
}

const newFileOf = ({ path, template }: DueTemplate): NewFile => ({
  uid: idOf(template.uid, 'UID', path),
  gid: idOf(template.gid, 'GID', path),
  mode: modeOf(template.mode, path),
});

function variablesFor({ path, template, trigger }: DueTemplate, subject: TemplateSubject): Record<string, Value> {
  const instance = mapOf({
    name: subject.name,
    type: subject.type,
    architecture: subject.architecture,
    ephemeral: String(subject.ephemeral),
    privileged: String(subject.privileged),
  });
  return {
    trigger,
    path,
    instance,
    container: instance,
    config: mapOf(subject.config),
    devices: mapOf(Object.fromEntries(Object.entries(subject.devices).map(([name, device]) => [name, mapOf(device)]))),
    properties: mapOf(template.properties),
    config_get: (...args) => {
      if (args.length !== 2)
        throw invalid(`function input argument count (2) of 'config_get' must be equal to the calling argument count (${args.length})`);
      const key = textOf(args[0]);
      const value = Object.hasOwn(subject.config, key) ? subject.config[key] : undefined;
      return value === undefined ? args[1] : withoutLineEnd(value);
    },
  };
}

function withoutLineEnd(value: string): string {
  let end = value.length;
  while (end > 0 && '\r\n'.includes(value[end - 1] ?? '')) end--;
  return value.slice(0, end);
}

function idOf(value: string | undefined, what: string, path: string): number {
  if (value === undefined || value === '') return 0;
  // The largest id is "none" to chown(2).
  if (!/^[0-9]{1,10}$/.test(value) || Number(value) >= 0xffffffff) throw invalid(`Bad file ${what} "${value}" for "${path}"`);
  return Number(value);
}

function modeOf(value: string | undefined, path: string): number {
  if (value === undefined || value === '') return 0o644;
  const mode = parseFileMode(value);
  if (mode === undefined) throw invalid(`Bad mode "${value}" for "${path}"`);
  return mode;
}
