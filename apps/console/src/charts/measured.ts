/** Where a chart begins: at the first measurement, so that a short history fills it, but with at least `least` steps. */
export function firstShown(series: readonly (readonly (number | null)[])[], least: number): number {
  const starts = series.map((values) => values.findIndex((value) => value !== null)).filter((index) => index >= 0);
  return starts.length === 0 ? 0 : Math.max(0, Math.min(...starts, (series[0]?.length ?? 0) - least));
}
