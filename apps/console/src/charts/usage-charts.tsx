import type { ReactNode } from 'react';
import { USAGE_RANGES, type UsageHistory } from '@incus/api/host/usage.js';
import { appendQuery } from '@incus/client/calls.js';
import { useSearchParameter } from '../api/location.js';
import { useApi } from '../api/queries.js';
import { countOf, formatBytes, formatCpu, formatRate, sentenceOf } from '../text/format.js';
import { Segments } from '../ui/fields.js';
import { Loaded } from '../ui/notice.js';
import { Card } from '../ui/page.js';
import { firstShown } from './measured.js';
import { TimeChart } from './time-chart.js';

const RANGES = USAGE_RANGES.map((value) => ({ value, label: sentenceOf(value) }));
const KIB = 1024;
/** Five minutes in the range of an hour. */
const STEPS_MIN = 30;

function measuredPart(history: UsageHistory): UsageHistory {
  const first = firstShown(Object.values(history.series), STEPS_MIN);
  const entries = Object.entries(history.series).map(([name, values]: [string, unknown[]]) => [name, values.slice(first)]);
  return { ...history, start: history.start + first * history.step, series: Object.fromEntries(entries) as UsageHistory['series'] };
}

/** The history of an instance or a server. @param url Below `/1.0/x-usage`, without the range. */
export function UsageCharts({ url }: { readonly url: string }): ReactNode {
  const [chosen, choose] = useSearchParameter('range');
  const range = USAGE_RANGES.find((name) => name === chosen) ?? 'hour';
  const history = useApi<UsageHistory>(appendQuery(url, { range }), {
    refresh: 'actions',
    everyMs: range === 'hour' ? 10_000 : 60_000,
    keepsPrevious: true,
  });
  return (
    <Card title="Usage" isFlush actions={<Segments label="Time range" options={RANGES} value={range} onChange={choose} />}>
      <Loaded query={history}>
        {(whole) => {
          const { start, step, series, totals } = measuredPart(whole);
          const bytes = { start, step, isBytes: true, format: formatBytes, least: 4 * KIB * KIB };
          const rates = { ...bytes, format: formatRate, least: 4 * KIB };
          const of = (total: number | undefined): string | undefined => (total ? `of ${formatBytes(total)}` : undefined);
          return (
            <div className="charts">
              <TimeChart
                {...{ start, step, isBytes: false, format: formatCpu, least: 0.04 }}
                title="CPU"
                lines={[{ label: 'Used', values: series.cpu }]}
                note={totals.cpu ? `with ${countOf(totals.cpu, 'CPU')}` : undefined}
              />
              <TimeChart {...bytes} title="Memory" lines={[{ label: 'Used', values: series.memory }]} note={of(totals.memory)} />
              <TimeChart
                {...rates}
                title="Network"
                lines={[
                  { label: 'In', values: series.network_received },
                  { label: 'Out', values: series.network_sent },
                ]}
              />
              <TimeChart
                {...rates}
                title="Disk I/O"
                lines={[
                  { label: 'Read', values: series.disk_read },
                  { label: 'Write', values: series.disk_write },
                ]}
              />
              {series.disk.some((value) => value !== null) && (
                <TimeChart {...bytes} title="Disk space" lines={[{ label: 'Used', values: series.disk }]} note={of(totals.disk)} />
              )}
            </div>
          );
        }}
      </Loaded>
    </Card>
  );
}
