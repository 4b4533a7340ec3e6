// One scrape of /metrics, and the rates and quantiles between two of them.

export class Scrape {
  constructor(text) {
    this.seconds = performance.now() / 1000;
    this.samples = [...text.matchAll(/^kvstore_(\w+)(?:\{(.*)\})? (\S+)$/gm)].map(([, name, labels = "", value]) => ({
      name,
      labels: Object.fromEntries([...labels.matchAll(/(\w+)="([^"]*)"/g)].map((match) => match.slice(1))),
      value: Number(value),
    }));
  }

  select(name, labels = {}) {
    const matches = (sample) => Object.entries(labels).every(([label, value]) => sample.labels[label] === `${value}`);
    return this.samples.filter((sample) => sample.name === name && matches(sample));
  }

  sum(name, labels) {
    return this.select(name, labels).reduce((total, sample) => total + sample.value, 0);
  }

  rateSince(earlier, name, labels) {
    return (this.sum(name, labels) - earlier.sum(name, labels)) / (this.seconds - earlier.seconds) || 0;
  }

  // Interpolates within a bucket, as Prometheus does. Returns null without observations.
  quantileSince(earlier, quantile, name, labels) {
    const before = earlier.select(`${name}_bucket`, labels);
    const buckets = this.select(`${name}_bucket`, labels).map((bucket, i) => ({
      bound: Number(bucket.labels.le),
      count: bucket.value - before[i].value,
    }));
    const rank = quantile * buckets.at(-1).count;
    if (rank <= 0) return null;
    const index = buckets.findIndex((bucket) => bucket.count >= rank);
    const [low, high] = [buckets[index - 1] ?? { bound: 0, count: 0 }, buckets[index]];
    if (index === buckets.length - 1) return low.bound;
    return low.bound + ((high.bound - low.bound) * (rank - low.count)) / (high.count - low.count);
  }
}
