import { type ReactNode, useState } from 'react';
import { decodeText } from '@incus/base/text-encoding.js';
import { formatBytes } from '../../text/format.js';
import { FileField, TextArea } from '../../ui/fields.js';
import { Notice, Problem } from '../../ui/notice.js';
import type { Draft } from './draft.js';

const FILE_BYTES_MAX = 1024 * 1024;

const EXAMPLE = `services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]
    restart: unless-stopped`;

const reveal = (element: HTMLElement | null): void => element?.scrollIntoView({ block: 'center' });

interface ComposeFieldsProps {
  readonly draft: Draft;
  /** The files that the last plan has asked for. */
  readonly missing: readonly string[];
  readonly onChange: (fields: Partial<Draft>) => void;
}

export function ComposeFields({ draft: { compose, variables, files }, missing, onChange }: ComposeFieldsProps): ReactNode {
  const [error, setError] = useState<unknown>();
  const reading = (fieldsOf: (content: Uint8Array, name: string) => Partial<Draft>) => {
    const read = async (file: File): Promise<void> => {
      if (file.size > FILE_BYTES_MAX) throw new Error(`"${file.name}" has more than ${formatBytes(FILE_BYTES_MAX)}. Choose a smaller file`);
      onChange(fieldsOf(new Uint8Array(await file.arrayBuffer()), file.name));
    };
    return (file: File | undefined): void => {
      setError(undefined);
      if (file !== undefined) read(file).catch(setError);
    };
  };
  return (
    <>
      <TextArea
        label="compose.yaml"
        rows={14}
        wrap="off"
        placeholder={EXAMPLE}
        required
        value={compose}
        onChange={(text) => onChange({ compose: text })}
      />
      <TextArea
        label=".env"
        rows={3}
        wrap="off"
        placeholder="PASSWORD=…"
        hint="Optional: the values of the file's variables. COMPOSE_PROFILES chooses its profiles."
        value={variables}
        onChange={(text) => onChange({ variables: text })}
      />
      <div className="field-row">
        <FileField
          label="Load a Compose file"
          accept=".yaml,.yml"
          onChange={reading((content, name) => ({ compose: decodeText(content, name) }))}
        />
        <FileField label="Load a .env file" onChange={reading((content, name) => ({ variables: decodeText(content, name) }))} />
      </div>
      {missing.some((path) => !files.has(path)) && (
        <div ref={reveal}>
          <Notice tone="warning">
            The Compose file names other files, which a browser cannot read by itself. Choose each one below. For a directory, use a named
            volume, or an absolute path of the server.
          </Notice>
        </div>
      )}
      {[...new Set([...files.keys(), ...missing])].sort().map((path) => (
        <FileField
          key={path}
          label={`File ${path}`}
          hint={files.has(path) && `Loaded, ${formatBytes(files.get(path)?.length ?? 0)}.`}
          onChange={reading((content) => ({ files: new Map(files).set(path, content) }))}
        />
      ))}
      <Problem error={error} />
    </>
  );
}
