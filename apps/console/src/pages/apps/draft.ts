import { useRef, useState } from 'react';
import { formatYaml } from '@incus/base/yaml-text.js';
import { useSession } from '../../api/session.js';
import { UNTIL_LOGOUT } from '../../api/login.js';

/** One line of a list in the form, such as a variable and its value. */
export type Pair = readonly [string, string];

export interface ImageForm {
  readonly image: string;
  readonly command: string;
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
  readonly compose: string;
  /** The text of `.env`. */
  readonly variables: string;
  /** Other files that the Compose file names, by their paths. */
  readonly files: ReadonlyMap<string, Uint8Array>;
  /** The browser stores it when it is deployed, except `files`. */
  readonly isRemembered: boolean;
}

const EMPTY_DRAFT: Draft = {
  ...{ name: '', source: 'image', compose: '', variables: '', files: new Map(), isRemembered: false },
  form: { image: '', command: '', ports: [], variables: [], volumes: [], restarts: true },
};

/** Compose would read `$` as the start of a variable. */
const literal = (text: string): string => text.replaceAll('$', '$$$$');

/** The Compose file that does what the form says. */
export function composeOf({ image, command, ports, variables, volumes, restarts }: ImageForm, service: string): string {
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
  return formatYaml({
    services: { [service]: Object.fromEntries(Object.entries(fields).filter(([, value]) => value.length > 0)) },
    ...(named.length === 0 ? {} : { volumes: Object.fromEntries(named.map((name) => [name, {}])) }),
  });
}

/** They have passwords, so they are in memory only, unless the user asks for more. */
const drafts = new Map<string, Draft>();

/** By the name of their app. That of a new app has the empty name. */
interface Drafts {
  get(app: string): Draft | undefined;
  set(app: string, draft: Draft): void;
  /** For a draft that is deployed: also stores it in the browser, or removes it there. */
  keep(draft: Draft): void;
  forget(app: string): void;
}

/** Those of this user. @param inProject If not the current one. */
export function useDrafts(inProject?: string): Drafts {
  const { server, project } = useSession();
  const keyOf = (app: string): string => `${UNTIL_LOGOUT}app.${JSON.stringify([server.auth_user_name, inProject ?? project, app])}`;
  const stored = (app: string): Draft | undefined => {
    const text = localStorage.getItem(keyOf(app));
    return text === null ? undefined : { ...EMPTY_DRAFT, ...(JSON.parse(text) as Partial<Draft>) };
  };
  return {
    get: (app) => drafts.get(keyOf(app)) ?? stored(app),
    set: (app, draft) => void drafts.set(keyOf(app), draft),
    keep(draft) {
      const key = keyOf(draft.name);
      drafts.set(key, draft);
      if (draft.isRemembered) localStorage.setItem(key, JSON.stringify({ ...draft, files: undefined }));
      else localStorage.removeItem(key);
    },
    forget(app) {
      drafts.delete(keyOf(app));
      localStorage.removeItem(keyOf(app));
    },
  };
}

/** It outlives its page. */
export function useDraft(app: string): readonly [Draft, (fields: Partial<Draft>) => void] {
  const kept = useDrafts();
  const [draft, setDraft] = useState<Draft>(
    () => kept.get(app) ?? (app === '' ? EMPTY_DRAFT : { ...EMPTY_DRAFT, name: app, source: 'compose' }),
  );
  // A file may arrive after further typing.
  const latest = useRef(draft);
  const change = (fields: Partial<Draft>): void => {
    latest.current = { ...latest.current, ...fields };
    kept.set(app, latest.current);
    setDraft(latest.current);
  };
  return [draft, change];
}
