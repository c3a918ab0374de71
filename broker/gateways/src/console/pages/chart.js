// Lag over time: a chart, and a small line for lists.

import { fill, h, svg } from './dom.js'
import { clock, counted, number, short } from './format.js'

/** @typedef {[number, number | null]} Point A time, and the lag then if it was known. */

const HEIGHT = 190
const MARGIN = { left: 46, right: 8, top: 10, bottom: 24 }
/** The trend is that of so many milliseconds. */
const LATELY = 120_000

/**
 * The stretches in which lag was known, each as the corners of a line.
 * @param {Point[]} points
 * @param {(time: number) => number} x
 * @param {(lag: number) => number} y
 */
function stretches(points, x, y) {
  /** @type {[string, string][][]} */
  const all = [[]]
  for (const [time, lag] of points) {
    if (lag == null) all.push([])
    else all[all.length - 1].push([x(time).toFixed(1), y(lag).toFixed(1)])
  }
  return all.filter((corners) => corners.length > 0)
}

/** @param {[string, string][]} corners */
const path = (corners) => `M${corners.join('L')}h0`

/**
 * A line, and the area between it and the floor.
 * @param {[string, string][]} corners
 * @param {number} floor
 */
const drawn = (corners, floor) => [
  svg('path', { class: 'area', d: `${path(corners)}V${floor}H${corners[0][0]}z` }),
  svg('path', { class: 'line', d: path(corners) }),
]

/** @param {Point[]} points */
const highest = (points) => Math.max(1, ...points.map(([, lag]) => lag ?? 0))

/**
 * How a time becomes a place between two others; a single point stands at the end.
 * @param {Point[]} points
 * @param {number} left
 * @param {number} right
 */
function across(points, left, right) {
  const [first, last] = [points[0][0], points[points.length - 1][0]]
  return (/** @type {number} */ time) => right - ((last - time) / (last - first || 1)) * (right - left)
}

/** @param {Point[]} points */
export function sketch(points) {
  if (points.length < 2) return null
  const top = highest(points)
  const lines = stretches(points, across(points, 0, 110), (lag) => 18 - (16 * lag) / top)
  const drawing = { class: 'sketch', viewBox: '0 0 110 20', preserveAspectRatio: 'none', role: 'img', 'aria-label': trend(points) }
  return svg(
    'svg',
    drawing,
    lines.flatMap((corners) => drawn(corners, 18)),
  )
}

/**
 * Where the lag is going, in words.
 * @param {Point[]} points
 */
export function trend(points) {
  const [now, lag] = points[points.length - 1] ?? [0, null]
  const [then, before] = points.find(([time, lag]) => time >= now - LATELY && lag != null) ?? [now, null]
  if (lag === 0) return 'caught up'
  if (lag == null || before == null || then === now) return 'unknown'
  const perSecond = ((lag - before) / (now - then)) * 1000
  if (perSecond === 0) return 'unchanged'
  return (perSecond > 0 ? 'growing' : 'shrinking') + (Math.abs(perSecond) < 1 ? ' slowly' : `, ${short(Math.abs(perSecond))}/s`)
}

/** A chart, whose points can be read with the pointer or the arrow keys. */
export function chart() {
  const [reading, area] = [h('div', { class: 'note' }), h('div')]
  /** @type {Point[]} */
  let points = []
  /** The time of the point that is being read. @type {number | null} */
  let chosen = null
  const x = () => across(points, MARGIN.left, area.clientWidth - MARGIN.right)

  const draw = () => {
    if (points.length === 0 || !area.clientWidth) return
    const [width, floor, place] = [area.clientWidth, HEIGHT - MARGIN.bottom, x()]
    const unit = Math.ceil(10 ** Math.floor(Math.log10(Math.max(highest(points) / 2, 1))) / 2)
    const top = 2 * unit * Math.ceil(highest(points) / unit / 2)
    const y = (/** @type {number} */ lag) => floor - (lag / top) * (floor - MARGIN.top)
    const levels = [0, top / 2, top].flatMap((lag) => [
      svg('line', { class: 'grid', x1: MARGIN.left, x2: width - MARGIN.right, y1: y(lag), y2: y(lag) }),
      svg('text', { x: MARGIN.left - 8, y: y(lag) + 4, 'text-anchor': 'end' }, short(lag)),
    ])
    const [first, last] = [points[0][0], points[points.length - 1][0]]
    const times = /** @type {const} */ ([
      [last, 'end'],
      [(first + last) / 2, 'middle'],
      [first, 'start'],
    ]).slice(0, first < last ? 3 : 1)
    const labels = times.map(([time, anchor]) => svg('text', { x: place(time), y: HEIGHT - 5, 'text-anchor': anchor }, clock(time)))
    const lines = stretches(points, place, y).flatMap((corners) => drawn(corners, floor))
    const [time, lag] = points.find(([time]) => time === chosen) ?? points[points.length - 1]
    const dot = lag != null && svg('circle', { class: 'dot', cx: place(time), cy: y(lag), r: 3.5 })
    fill(area, svg('svg', { viewBox: `0 0 ${width} ${HEIGHT}`, 'aria-hidden': 'true' }, levels, labels, lines, dot))
    const since = `Tracked since ${clock(first)}, peak ${number(Math.max(...points.map(([, lag]) => lag ?? 0)))}`
    fill(
      reading,
      h('span', {}, `${clock(time)}: ${lag == null ? 'unknown' : `${counted(lag, 'record')} behind`}`),
      h('span', { class: 'end' }, since),
    )
  }
  const choose = (/** @type {number | null} */ time) => {
    chosen = time
    draw()
  }
  const point = (/** @type {PointerEvent} */ event) => {
    const [at, place] = [event.clientX - area.getBoundingClientRect().left, x()]
    choose(points.reduce((best, it) => (Math.abs(place(it[0]) - at) < Math.abs(place(best[0]) - at) ? it : best))[0])
  }
  const step = (/** @type {KeyboardEvent} */ { key }) => {
    const now = chosen == null ? points.length - 1 : points.findIndex(([time]) => time === chosen)
    const next = points[now + (key === 'ArrowLeft' ? -1 : key === 'ArrowRight' ? 1 : 0)]
    if (next) choose(next[0])
  }
  const leave = () => choose(null)
  const listeners = { pointermove: point, pointerleave: leave, keydown: step, blur: leave }
  const element = h('div', { class: 'panel chart', tabindex: 0, role: 'group', 'aria-label': 'Lag over time', ...listeners }, reading, area)
  new ResizeObserver(() => requestAnimationFrame(draw)).observe(area)
  const show = (/** @type {Point[]} */ all) => {
    points = all
    draw()
  }
  return { element, show }
}
