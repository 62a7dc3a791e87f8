/** Preloaded into a daemon: its time of day is off by INCUS_TEST_CLOCK_DAYS. The host's clock stays as it is. */
const Real = Date;
const now = () => Real.now() + Number(process.env.INCUS_TEST_CLOCK_DAYS) * 86_400_000;
globalThis.Date = new Proxy(Real, {
  construct: (_, given, kind) => Reflect.construct(Real, given.length > 0 ? given : [now()], kind),
  get: (_, key) => (key === 'now' ? now : Real[key]),
});
