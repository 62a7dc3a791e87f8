import { useRef, useState } from 'react';
import { formatYaml } from '@incus/base/yaml-text.js';
import type { StackSource } from '@incus/api/server/stack-source.js';
import { EMPTY_SOURCE } from '@incus/client/compose/stored-files.js';
import { useSession } from '../../api/session.js';

/** One line of a list in the form, such as a variable and its value. */
export type Pair = readonly [string, string];

export interface ImageForm {
  readonly image: string;
  readonly command: string;
  readonly route: string;
  /** On the server, and in the container. */
  readonly ports: readonly Pair[];
  readonly variables: readonly Pair[];
  /** The name of a volume or a path of the server, and the path in the container. */
  readonly volumes: readonly Pair[];
  readonly restarts: boolean;
}

export interface Draft {
  readonly name: string;
  readonly source: 'image' | 'compose';
  readonly form: ImageForm;
  readonly files: StackSource;
  /** The newest revision of the stack when the draft began. 0: it had none. */
  readonly revision: number;
}

export const EMPTY_DRAFT: Draft = {
  name: '',
  source: 'image',
  files: { ...EMPTY_SOURCE, compose: [{ name: 'compose.yaml', text: '' }] },
  revision: 0,
  form: { image: '', command: '', route: '', ports: [], variables: [], volumes: [], restarts: true },
};

/** Compose would read `$` as the start of a variable. */
const literal = (text: string): string => text.replaceAll('$', '$$$$');

/** The Compose file that does what the form says. */
export function composeOf({ image, command, route, ports, variables, volumes, restarts }: ImageForm, service: string): string {
  const twice = variables.find(([name], index) => variables.findIndex(([other]) => other.trim() === name.trim()) !== index);
  if (twice !== undefined) throw new Error(`The variable "${twice[0].trim()}" is given twice. Remove one`);
  const joined = (pairs: readonly Pair[]): string[] => pairs.map((pair) => literal(pair.map((part) => part.trim()).join(':')));
  const named = volumes.map(([source]) => source.trim()).filter((source) => !source.startsWith('/'));
  const fields = {
    image: literal(image.trim()),
    command: literal(command.trim()),
    ports: joined(ports),
    environment: variables.map(([name, value]) => literal(`${name.trim()}=${value}`)),
    volumes: joined(volumes),
    restart: restarts ? 'unless-stopped' : '',
  };
  const routes = route.trim() === '' ? {} : { 'x-incus': { routes: literal(route.trim()) } };
  return formatYaml({
    services: { [service]: { ...Object.fromEntries(Object.entries(fields).filter(([, value]) => value.length > 0)), ...routes } },
    ...(named.length === 0 ? {} : { volumes: Object.fromEntries(named.map((name) => [name, {}])) }),
  });
}

/** They have passwords, so they are in memory only. */
const drafts = new Map<string, Draft>();

/** By the name of their stack. That of a new stack has the empty name. */
interface Drafts {
  get(stack: string): Draft | undefined;
  set(stack: string, draft: Draft): void;
  forget(stack: string): void;
}

/** Those of this user. @param inProject If not the current one. */
export function useDrafts(inProject?: string): Drafts {
  const { server, project } = useSession();
  const keyOf = (stack: string): string => JSON.stringify([server.auth_user_name, inProject ?? project, stack]);
  return {
    get: (stack) => drafts.get(keyOf(stack)),
    set: (stack, draft) => void drafts.set(keyOf(stack), draft),
    forget: (stack) => void drafts.delete(keyOf(stack)),
  };
}

export type ChangeDraft = (fieldsOf: (draft: Draft) => Partial<Draft>) => void;

/** It outlives its page. */
export function useDraft(initial: Draft): readonly [Draft, ChangeDraft] {
  const kept = useDrafts();
  const [draft, setDraft] = useState<Draft>(() => kept.get(initial.name) ?? initial);
  // A file may arrive after further typing.
  const latest = useRef(draft);
  const change: ChangeDraft = (fieldsOf) => {
    latest.current = { ...latest.current, ...fieldsOf(latest.current) };
    kept.set(initial.name, latest.current);
    setDraft(latest.current);
  };
  return [draft, change];
}
