//! Measures the CPU time and delay of transcoding, compared with rtpengine in the same run, and the CPU time of
//! announcements.

use anyhow::{Result, bail};
use std::path::{Path, PathBuf};

use crate::figure::{self, Figure, Limit, Spread};
use crate::node::Node;
use crate::signalling::ends;
use crate::speech_calls::{Parties, SpeechStats, speech};
use crate::{Benchmark, Options, node, rtpengine, side_by_side};

/// The callee's codec, the number of calls, and the most that a call may cost relative to rtpengine. The calls keep
/// either switch well below one core.
const CODECS: [(&str, usize, f64); 3] = [("PCMU", 100, 0.6), ("G722", 50, 0.6), ("opus", 8, 0.8)];
/// The most delay that transcoding may add in one direction.
const DELAY_LIMIT_MS: f64 = 20.0;
/// The announcements that one core must be able to play at the same time.
const ANNOUNCEMENTS_PER_CORE: usize = 1000;
/// The most that a call without services may cost, relative to an earlier build.
const PLAIN_LIMIT: f64 = 1.01;
/// The CPS through each of the two builds. Both must fit on one core.
const PLAIN_RATE: f64 = 150.0;
/// The percentage of audio that may be unread or undelivered.
const LOSS_LIMIT: f64 = 2.0;
const NUMBER: &str = "+442071239999";

/// Measures each codec.
pub(crate) fn transcoding(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else { return Ok(Vec::new()) };
    let mut figures = Vec::new();
    for (codec, calls, limit) in CODECS {
        let (mut ours, mut peers) = (Vec::new(), Vec::new());
        for _ in 0..options.repeat {
            ours.extend(through_node(options, binary.clone(), codec, calls)?);
            peers.extend(through_rtpengine(options, codec, calls)?);
        }
        let figure = |name, unit, value: fn(&SpeechStats) -> f64, limit| {
            let [ours, peer] = [&ours, &peers].map(|samples| Spread::of(&Vec::from_iter(samples.iter().map(value))));
            Figure { name, unit, ours, peer, peer_name: "rtpengine", pairs: None, limit }
        };
        figures.extend([
            figure(format!("CPU per 20 ms of a call, PCMA to {codec}"), "µs", |it| it.cpu_us, Limit::Ratio(limit)),
            figure(format!("added delay, PCMA to {codec}"), "ms", SpeechStats::delay_ms, Limit::AtMost(DELAY_LIMIT_MS)),
        ]);
    }
    if let Some(figure) = figures.iter().find(|figure| figure.ours.is_none()) {
        bail!(
            "{}: every sample lost audio; check that nothing else uses the two cores\n{}",
            figure.name,
            figure::table(&figures)
        );
    }
    Ok(figures)
}

/// Compares the setup and release of a relayed call that uses no service with an earlier build, if one is named.
pub(crate) fn measure_without(options: &Options) -> Result<Vec<Figure>> {
    let Some((binary, before)) = options.binary().zip(options.before.clone()) else { return Ok(Vec::new()) };
    let tables = |(caller, callee), _| node::tables("relay", caller, callee);
    let nodes = [("now", binary), ("before", before)];
    let load = (options.rate_of(Benchmark::Regression, PLAIN_RATE), 3 * options.seconds);
    Ok(vec![side_by_side::compare(options, "without services", nodes, tables, load, PLAIN_LIMIT)?])
}

/// Starts a node with these tables, and talks in its calls.
fn talk(options: &Options, binary: PathBuf, tables: &str, codec: Option<&str>, calls: usize) -> Result<SpeechStats> {
    let (folder, parties) = (tempfile::tempdir()?, Parties::bind()?);
    let node = Node::new(binary, folder.path(), options.core)?;
    let process = node.start()?;
    node.apply(tables)?;
    let targets = (0..calls).map(|_| parties.call(node.sip(), NUMBER, codec)).collect::<Result<Vec<_>>>()?;
    let talked = parties.talk(&process, &targets, options.seconds);
    process.kill();
    talked
}

/// Reports a sample. It counts only if the audio was read and delivered, since a switch that falls behind saves CPU
/// time.
fn checked(switch: &str, what: &str, talked: SpeechStats) -> Option<SpeechStats> {
    let (consumed, delivered) = (talked.consumed * 100.0, talked.delivered * 100.0);
    eprintln!(
        "  {switch}, {what}: {:.1} µs per 20 ms, {consumed:.1} % read, {delivered:.1} % delivered",
        talked.cpu_us
    );
    (talked.lost_percent() <= LOSS_LIMIT).then_some(talked)
}

fn through_node(options: &Options, binary: PathBuf, codec: &str, calls: usize) -> Result<Option<SpeechStats>> {
    let transcodes = format!("name = \"out\"\ncodecs = [\"{codec}\"]\ntranscode = true\n");
    let tables = node::tables("relay", ends().0, ends().1).replacen("name = \"out\"\n", &transcodes, 1);
    Ok(checked("tandem", codec, talk(options, binary, &tables, Some(codec), calls)?))
}

/// Also `None` where rtpengine is not installed.
fn through_rtpengine(options: &Options, codec: &str, calls: usize) -> Result<Option<SpeechStats>> {
    let (folder, parties) = (tempfile::tempdir()?, Parties::bind()?);
    let Some((process, mut control)) = rtpengine::start(options.core, folder.path())? else { return Ok(None) };
    let media = parties.media()?;
    let targets = (0..calls as u64).map(|call| control.transcode(call, media, codec)).collect::<Result<Vec<_>>>()?;
    let talked = parties.talk(&process, &targets, options.seconds);
    process.kill();
    Ok(checked("rtpengine", codec, talked?))
}

/// The percentage of a core that the announcements use, while their callers also send audio. A core that is too
/// slow for them misses the limit on lost audio.
pub(crate) fn announcements(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else { return Ok(Vec::new()) };
    let file = tempfile::NamedTempFile::new()?;
    write_speech(file.path(), options.seconds as usize + 30)?;
    let tables = format!(
        "{}[[announcement]]\nname = \"speech\"\nfile = {:?}\n\
         [[number]]\nnumber = \"{NUMBER}\"\naccount = \"bench\"\nto = \"announcement:speech\"\n",
        node::tables("relay", ends().0, ends().1),
        file.path()
    );
    let (mut cpu, mut lost) = (Vec::new(), Vec::new());
    for _ in 0..options.repeat {
        let talked = talk(options, binary.clone(), &tables, None, ANNOUNCEMENTS_PER_CORE)?;
        lost.push(talked.lost_percent());
        cpu.extend(
            checked("tandem", "announcement", talked)
                .map(|it| it.cpu_us * ANNOUNCEMENTS_PER_CORE as f64 / 20_000.0 * 100.0),
        );
    }
    Ok(vec![
        Figure::alone(
            format!("CPU of {ANNOUNCEMENTS_PER_CORE} announcements"),
            "% of a core",
            &cpu,
            Limit::AtMost(100.0),
        ),
        Figure::alone("their audio that was unread or undelivered", "%", &lost, Limit::AtMost(LOSS_LIMIT)),
    ])
}

/// Writes a WAV file of 16-bit mono samples at 8 kHz.
fn write_speech(path: &Path, seconds: usize) -> Result<()> {
    let data: Vec<u8> = speech().into_iter().cycle().take(seconds * 8000).flat_map(i16::to_le_bytes).collect();
    let words = |words: &[u32]| Vec::from_iter(words.iter().flat_map(|word| word.to_le_bytes()));
    let (length, format) = (data.len() as u32, words(&[16, 0x1_0001, 8000, 16_000, 0x10_0002]));
    let parts: [&[u8]; 7] = [b"RIFF", &words(&[36 + length]), b"WAVEfmt ", &format, b"data", &words(&[length]), &data];
    Ok(std::fs::write(path, parts.concat())?)
}
