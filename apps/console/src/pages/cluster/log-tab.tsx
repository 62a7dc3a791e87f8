import { ScrollText } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { HostLogEntry } from '@incus/api/host/host.js';
import { useApi } from '../../api/queries.js';
import { formatTime } from '../../text/format.js';
import { searched } from '../../text/search.js';
import { Checkbox, SearchField, Segments } from '../../ui/fields.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Badge, type Tone } from '../../ui/values.js';
import { type Host, hostUrl } from './hosts.js';

const FOLLOW_MS = 2000;
const TONES: Readonly<Record<string, Tone>> = { warning: 'warning', error: 'bad', fatal: 'bad' };
const FILTERS = [
  { value: '', label: 'All' },
  { value: 'warning error fatal', label: 'Warnings' },
  { value: 'error fatal', label: 'Errors' },
];

const contextOf = ({ context }: HostLogEntry): string =>
  Object.entries(context)
    .map(([key, value]) => `${key}=${value}`)
    .join('  ');

export function LogTab({ host }: { readonly host: Host }): ReactNode {
  const [follows, setFollows] = useState(true);
  const [levels, setLevels] = useState('');
  const [query, setQuery] = useState('');
  const log = useApi<HostLogEntry[]>(hostUrl(host, '/1.0/x-host/log'), { refresh: 'actions', everyMs: follows ? FOLLOW_MS : undefined });
  const matching = (entries: readonly HostLogEntry[]): readonly HostLogEntry[] =>
    searched(
      entries.filter(({ level }) => levels === '' || levels.split(' ').includes(level)).toReversed(),
      query,
      (entry) => `${entry.level} ${entry.message} ${contextOf(entry)}`,
    );
  return (
    <Loaded query={log}>
      {(entries) => (
        <>
          <div className="toolbar">
            <SearchField label="Search the log" value={query} onChange={setQuery} />
            <Segments label="Level" options={FILTERS} value={levels} onChange={setLevels} />
            <Checkbox label="Follow" value={follows} onChange={setFollows} />
          </div>
          <Card isFlush>
            <Table
              label="Log, the newest first"
              rows={matching(entries)}
              rowKey={({ time }, index) => `${time} ${index}`}
              empty={
                <Empty icon={ScrollText} title={entries.length === 0 ? 'The log is empty' : 'Nothing matches'}>
                  The daemon logs warnings and errors, and more with --verbose.
                </Empty>
              }
              columns={[
                { title: 'Time', width: '1%', cell: ({ time }) => time && <span className="log-time muted">{formatTime(time)}</span> },
                {
                  title: 'Level',
                  width: '1%',
                  isMinor: true,
                  cell: ({ level }) => level && <Badge tone={TONES[level] ?? 'neutral'}>{level}</Badge>,
                },
                {
                  title: 'Message',
                  cell: (entry) => (
                    <div className="host-text">
                      {entry.message}
                      <div className="hint">{contextOf(entry)}</div>
                    </div>
                  ),
                },
              ]}
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}
