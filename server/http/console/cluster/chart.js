// A chart with one line for each node. The legend shows the latest values, or those at the pointer or the arrow keys.
import { element, fill, shape } from "../common/dom.js";
import { clock } from "../common/format.js";

export const SAMPLE_SECONDS = 10;

function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 1.5, 2, 3, 4, 6, 8, 10].find((step) => step * power >= value);
}

export class Chart {
  #cursor = null; // a time

  constructor(title, field, format) {
    Object.assign(this, { field, format, lines: [] });
    this.plot = shape("svg", {
      viewBox: "0 0 100 100",
      preserveAspectRatio: "none",
      tabindex: 0,
      role: "img",
      "aria-label": title,
      onpointermove: (event) => this.#point(event),
      onkeydown: (event) => this.#step(event),
      onpointerleave: () => this.#select(null),
      onblur: () => this.#select(null),
    });
    this.marker = shape("path.marker");
    [this.time, this.values, this.times, this.legend] = ["small", "div.values", "div.times", "div.legend"].map((tag) =>
      element(tag),
    );
    this.node = element(
      "section.chart",
      element("h2", title, " ", this.time),
      element("div.plot", this.values, this.plot, this.times),
      this.legend,
    );
  }

  // A line is { name, colour, samples }, with the samples in a Map by time.
  show(lines, from, to) {
    Object.assign(this, { lines, from, to });
    const times = Array.from({ length: (to - from) / SAMPLE_SECONDS + 1 }, (_, i) => from + i * SAMPLE_SECONDS);
    const top = roundUp(Math.max(2, ...lines.map((line) => Math.max(...times.map((time) => this.#value(line, time))))));
    fill(
      this.values,
      [top, top / 2, 0].map((value) => element("span", this.format(value))),
    );
    fill(
      this.times,
      [from, to].map((time) => element("span", clock(time))),
    );
    fill(
      this.plot,
      shape("path.grid", { d: "M0 0H100M0 50H100M0 100H100" }),
      this.marker,
      lines.map((line) => shape(`path.line.${line.colour}`, { d: this.#path(line, times, top) })),
    );
    this.#select(this.#cursor);
  }

  #value(line, time) {
    return line.samples.get(time)?.[this.field] ?? null;
  }

  #x(time) {
    return (100 * (time - this.from)) / (this.to - this.from);
  }

  // A missing sample leaves a gap, and a sample between two gaps is a dot.
  #path(line, times, top) {
    return times
      .filter((time) => this.#value(line, time) !== null)
      .map((time, i) => {
        const point = `${this.#x(time)} ${100 - (100 * this.#value(line, time)) / top}`;
        return i > 0 && this.#value(line, time - SAMPLE_SECONDS) !== null ? `L${point}` : `M${point}h.01`;
      })
      .join("");
  }

  #point(event) {
    const { left, width } = this.plot.getBoundingClientRect();
    const seconds = ((event.clientX - left) / width) * (this.to - this.from);
    this.#select(this.from + Math.round(seconds / SAMPLE_SECONDS) * SAMPLE_SECONDS);
  }

  #step(event) {
    const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (direction) this.#select((this.#cursor ?? this.to) + direction * SAMPLE_SECONDS);
  }

  #select(time) {
    this.#cursor = time && Math.min(Math.max(time, this.from), this.to);
    this.marker.setAttribute("d", time ? `M${this.#x(this.#cursor)} 0V100` : "");
    this.time.textContent = time ? `at ${clock(this.#cursor)}` : "";
    // Nodes do not take their newest sample at the same instant.
    const timeOf = (line) => this.#cursor ?? (line.samples.has(this.to) ? this.to : this.to - SAMPLE_SECONDS);
    fill(
      this.legend,
      this.lines.map((line) =>
        element(`span.node.${line.colour}`, line.name, " ", element("b", this.format(this.#value(line, timeOf(line))))),
      ),
    );
  }
}
