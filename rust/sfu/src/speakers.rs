//! Active speaker detection, and the choice of the audio tracks that are forwarded in a room, by the audio levels in RTP packets
//! (RFC 6464).
//!
//! Time is divided into slots of 50 ms. A participant starts to speak when four of the last eight slots are loud, and stops after a second
//! of silence. So a cough does not count as speech, and a breath does not end it.
//!
//! The five loudest tracks of a room are forwarded. Another one replaces the softest of them as soon as it is clearly louder, and its
//! packets from just before that moment are forwarded, too.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::{HashMap, HashSet};

use crate::packet::Packet;
use crate::working_set::WorkingSet;
use crate::{Event, PeerId, Section};

const SLOT: Duration = Duration::from_millis(50);
/// Minimum level of speech in dBov, the unit of all levels here: 0 is the maximum, -127 is silence. A quiet room is below this level.
const SPEECH_LEVEL: i8 = -40;
/// Number of loud slots among the last eight (`RECENT_SLOTS`) with which a participant starts to speak.
const MIN_LOUD_SLOTS: u32 = 4;
const RECENT_SLOTS: u32 = 0xff;
/// Bit mask that selects the 20 time slots of the last second in `AudioTrackActivity::slots`.
const LAST_SECOND: u32 = (1 << 20) - 1;
/// Decrease of a track's loudness per second since its latest packet, in dB.
const DECAY: f32 = 10.0;
/// Hysteresis in dB: a track counts as louder than another only by this margin, so that similar tracks do not keep swapping places.
const HYSTERESIS: f32 = 6.0;
/// Maximum number of audio tracks that are forwarded in a room. With more, listeners understand nobody.
const MAX_FORWARDED: usize = 5;
/// Age up to which earlier packets of a track are forwarded when it becomes active, because words start softly.
const MAX_BUFFERED_AGE: Duration = Duration::from_millis(100);
const MAX_BUFFERED_PACKETS: usize = 5;
/// Maximum number of active speakers reported for a room.
const MAX_REPORTED: usize = 16;
/// Minimum interval between reports of the active speakers of a room.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// Interval at which unchanged speakers are reported again, with their current levels.
const LEVEL_INTERVAL: Duration = Duration::from_millis(500);

/// Names of a room and of a speaker in that room.
pub(crate) type SpeakerName = (Arc<str>, Arc<str>);

/// Decision about an audio packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AudioForwardingDecision {
    /// Forward the packet.
    Forward,
    /// Forward the packet after the track's earlier packets, which `take_buffered` returns.
    Activate,
    /// Hold the packet back with `buffer`, in case its track becomes one of the loudest within a moment.
    Buffer,
}

struct AudioTrackActivity {
    room: Arc<str>,
    speaker: Arc<str>,
    /// Whether the track comes from another node or shard, which reports the speaker itself.
    is_piped: bool,
    /// Bit map of recent 50 ms time slots, with a bit set for each slot at speech level. The lowest bit is the newest slot.
    slots: u32,
    /// Start time of the newest 50 ms slot of speech detection.
    slot_start: Instant,
    /// Loudness at the time `peaked_at`, in dBov.
    peak: f32,
    peaked_at: Instant,
    is_speaking: bool,
    buffered: VecDeque<Packet>,
}

#[derive(Default)]
struct RoomSpeakerState {
    microphones: usize,
    forwarded: Vec<Section>,
    /// Tracks that were loud within the last second. The tracks of active speakers are in the order in which the speakers are reported.
    recently_loud: Vec<Section>,
    reported: Vec<Arc<str>>,
    reported_at: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct ActiveSpeakerDetector {
    microphones: HashMap<Section, AudioTrackActivity>,
    rooms: HashMap<Arc<str>, RoomSpeakerState>,
    /// Latest time for the next call of `update`. None while nobody is loud or reported as a speaker.
    pub(crate) next_update: Option<Instant>,
    /// Whether `update` has reported other speakers, and not only new levels. The caller resets the flag.
    pub(crate) has_changed: bool,
}

impl ActiveSpeakerDetector {
    /// Register a section as the microphone of a speaker in a room. A piped microphone competes for being forwarded, but is not reported.
    pub(crate) fn add_microphone(&mut self, section: Section, room: &str, speaker: &str, is_piped: bool, now: Instant) {
        let known = self.microphones.get(&section);
        if known.is_some_and(|known| *known.room == *room && *known.speaker == *speaker) {
            return;
        }
        self.remove_microphone(section);
        // The microphones of a room share its name, so that a lookup of the room reads one string instead of two.
        let room: Arc<str> = self.rooms.get_key_value(room).map_or_else(|| room.into(), |(name, _)| name.clone());
        self.rooms.entry(room.clone()).or_default().microphones += 1;
        let microphone = AudioTrackActivity {
            room,
            speaker: speaker.into(),
            is_piped,
            slots: 0,
            slot_start: now,
            peak: f32::from(i8::MIN),
            peaked_at: now,
            is_speaking: false,
            buffered: VecDeque::new(),
        };
        self.microphones.insert(section, microphone);
    }

    /// Return the room and the speaker of a section that is a microphone.
    pub(crate) fn speaker_of(&self, section: Section) -> Option<SpeakerName> {
        self.microphones.get(&section).map(|microphone| (microphone.room.clone(), microphone.speaker.clone()))
    }

    /// Remove a section, because its microphone was closed or muted.
    pub(crate) fn remove_microphone(&mut self, section: Section) {
        let Some(microphone) = self.microphones.remove(&section) else { return };
        let Some(room) = self.rooms.get_mut(&microphone.room) else { return };
        room.microphones -= 1;
        room.forwarded.retain(|other| *other != section);
        room.recently_loud.retain(|other| *other != section);
        if room.microphones == 0 && room.reported.is_empty() {
            self.rooms.remove(&microphone.room);
        }
    }

    /// Remove all sections of a peer.
    pub(crate) fn forget(&mut self, peer: PeerId) {
        let sections: Vec<Section> = self.microphones.keys().filter(|section| section.peer == peer).copied().collect();
        for section in sections {
            self.remove_microphone(section);
        }
    }

    /// Process the level of an audio packet, and decide whether to forward it. Packets without a level are always forwarded, and their
    /// sender is never reported as a speaker.
    pub(crate) fn record_level(
        &mut self,
        section: Section,
        level: Option<i8>,
        now: Instant,
    ) -> AudioForwardingDecision {
        let Some(level) = level else { return AudioForwardingDecision::Forward };
        let Some(microphone) = self.microphones.get_mut(&section) else { return AudioForwardingDecision::Forward };
        let Some(room) = self.rooms.get_mut(&microphone.room) else { return AudioForwardingDecision::Forward };
        if level >= SPEECH_LEVEL && !microphone.is_piped {
            microphone.advance(now);
            microphone.slots |= 1;
            if !room.recently_loud.contains(&section) {
                room.recently_loud.push(section);
                self.next_update.get_or_insert(now + SLOT);
            }
        }
        microphone.peak = microphone.loudness(now).max(f32::from(level));
        microphone.peaked_at = now;
        let loudness = microphone.peak;
        if room.forwarded.contains(&section) {
            return AudioForwardingDecision::Forward;
        }
        if room.forwarded.len() < MAX_FORWARDED {
            room.forwarded.push(section);
            return AudioForwardingDecision::Activate;
        }
        let loudness_of = |section: &Section| self.microphones[section].loudness(now);
        let softest = room.forwarded.iter_mut().min_by(|a, b| loudness_of(a).total_cmp(&loudness_of(b)));
        match softest {
            Some(softest) if loudness > loudness_of(softest) + HYSTERESIS => {
                *softest = section;
                AudioForwardingDecision::Activate
            }
            _ => AudioForwardingDecision::Buffer,
        }
    }

    /// Add the state that `record_level` touches for a section to a working set.
    pub(crate) fn add_to_working_set(&self, section: Section, working_set: &mut WorkingSet) {
        if let Some(microphone) = working_set.add_entry(&self.microphones, &section)
            && let Some(room) = working_set.add_entry(&self.rooms, &microphone.room)
        {
            working_set.add(&*microphone.room);
            working_set.add(&room.forwarded[..]);
            working_set.add(&room.recently_loud[..]);
        }
    }

    /// Keep a packet for which `record_level` has returned `Buffer`.
    pub(crate) fn buffer(&mut self, packet: Packet) {
        if let Some(microphone) = self.microphones.get_mut(&packet.source) {
            microphone.buffered.truncate(MAX_BUFFERED_PACKETS - 1);
            microphone.buffered.push_front(packet);
        }
    }

    /// Return the packets to forward before the one for which `record_level` has returned `Activate`, oldest first.
    pub(crate) fn take_buffered(&mut self, section: Section, now: Instant) -> impl Iterator<Item = Packet> + use<> {
        let buffered = self.microphones.get_mut(&section).map(|microphone| std::mem::take(&mut microphone.buffered));
        let is_new = move |packet: &Packet| now.saturating_duration_since(packet.arrived) <= MAX_BUFFERED_AGE;
        buffered.unwrap_or_default().into_iter().rev().filter(is_new)
    }

    /// Return all active speakers of all rooms.
    pub(crate) fn speaking(&self) -> HashSet<PeerId> {
        let speaking = self.microphones.iter().filter(|(_, microphone)| microphone.is_speaking);
        speaking.map(|(section, _)| section.peer).collect()
    }

    /// Update who speaks. Return an event for each room whose speakers have changed, or whose levels are due.
    pub(crate) fn update(&mut self, now: Instant) -> Vec<Event> {
        let mut events = Vec::new();
        let mut is_active = false;
        self.rooms.retain(|name, room| {
            if room.recently_loud.is_empty() && room.reported.is_empty() {
                return room.microphones > 0;
            }
            room.update_speakers(&mut self.microphones, now);
            if let Some((event, has_changed)) = room.report(name, &self.microphones, now) {
                events.push(event);
                self.has_changed |= has_changed;
            }
            is_active |= !room.recently_loud.is_empty() || !room.reported.is_empty();
            room.microphones > 0 || !room.reported.is_empty()
        });
        self.next_update = is_active.then(|| now + SLOT);
        events
    }
}

impl RoomSpeakerState {
    fn update_speakers(&mut self, microphones: &mut HashMap<Section, AudioTrackActivity>, now: Instant) {
        self.recently_loud.retain(|section| {
            let Some(microphone) = microphones.get_mut(section) else { return false };
            microphone.advance(now);
            let was_loud = microphone.slots & LAST_SECOND != 0;
            let starts_speaking = (microphone.slots & RECENT_SLOTS).count_ones() >= MIN_LOUD_SLOTS;
            microphone.is_speaking = was_loud && (microphone.is_speaking || starts_speaking);
            was_loud
        });
        let loudness = |section: &Section| microphones[section].loudness(now);
        // An insertion sort, because the hysteresis makes the comparison no total order.
        for index in 1..self.recently_loud.len() {
            let mut at = index;
            while at > 0 && loudness(&self.recently_loud[at]) > loudness(&self.recently_loud[at - 1]) + HYSTERESIS {
                self.recently_loud.swap(at, at - 1);
                at -= 1;
            }
        }
    }

    /// Return the event about the room's speakers if one is due, and whether the speakers differ from those of the previous event.
    fn report(
        &mut self,
        room: &str,
        microphones: &HashMap<Section, AudioTrackActivity>,
        now: Instant,
    ) -> Option<(Event, bool)> {
        let has_passed = |interval| self.reported_at.is_none_or(|at| now >= at + interval);
        if !has_passed(REPORT_INTERVAL) {
            return None;
        }
        let speakers = self.speakers(microphones);
        let names = speakers.iter().map(|microphone| &microphone.speaker);
        let has_changed = names.clone().ne(&self.reported);
        if !has_changed && (speakers.is_empty() || !has_passed(LEVEL_INTERVAL)) {
            return None;
        }
        (self.reported, self.reported_at) = (names.cloned().collect(), Some(now));
        let levels =
            speakers.iter().map(|microphone| (microphone.speaker.to_string(), microphone.loudness(now).round() as i8));
        Some((Event::Speakers(room.to_owned(), levels.collect()), has_changed))
    }

    /// Return the loudest microphone of each active speaker, loudest first.
    fn speakers<'a>(&self, microphones: &'a HashMap<Section, AudioTrackActivity>) -> Vec<&'a AudioTrackActivity> {
        let mut speakers: Vec<&AudioTrackActivity> = Vec::new();
        for microphone in self.recently_loud.iter().map(|section| &microphones[section]) {
            let is_listed = || speakers.iter().any(|other| other.speaker == microphone.speaker);
            if microphone.is_speaking && speakers.len() < MAX_REPORTED && !is_listed() {
                speakers.push(microphone);
            }
        }
        speakers
    }
}

impl AudioTrackActivity {
    fn advance(&mut self, now: Instant) {
        let passed_slots = now.saturating_duration_since(self.slot_start).as_millis() / SLOT.as_millis();
        let passed_slots = u32::try_from(passed_slots).unwrap_or(u32::MAX);
        self.slots = self.slots.checked_shl(passed_slots).unwrap_or(0);
        self.slot_start += SLOT * passed_slots;
    }

    fn loudness(&self, now: Instant) -> f32 {
        self.peak - DECAY * now.saturating_duration_since(self.peaked_at).as_secs_f32()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Mid;

    const PACKET: Duration = Duration::from_millis(20);
    const SILENCE: i8 = -90;

    struct Talk {
        speakers: ActiveSpeakerDetector,
        now: Instant,
        /// Reported speakers, without the reports that only update levels.
        reported: Vec<Vec<String>>,
        /// Levels of all reports.
        levels: Vec<Vec<i8>>,
        /// Decisions about the packets of each track.
        decisions: HashMap<u64, Vec<AudioForwardingDecision>>,
    }

    impl Talk {
        /// Create a room with this number of microphones.
        fn new(people: u64) -> Self {
            let now = Instant::now();
            let mut talk = Self {
                speakers: ActiveSpeakerDetector::default(),
                now,
                reported: Vec::new(),
                levels: Vec::new(),
                decisions: HashMap::default(),
            };
            for other in 0..people {
                talk.speakers.add_microphone(section(other), "garden", &other.to_string(), false, now);
            }
            talk
        }

        /// Send audio for this time with these levels. All other participants are silent.
        fn go_on(&mut self, millis: u64, levels: &[(u64, i8)]) {
            let until = self.now + Duration::from_millis(millis);
            while self.now < until {
                self.now += PACKET;
                let people: Vec<Section> = self.speakers.microphones.keys().copied().collect();
                for section in people {
                    let level = levels.iter().find(|(id, _)| *id == section.peer).map_or(SILENCE, |other| other.1);
                    let decision = self.speakers.record_level(section, Some(level), self.now);
                    self.decisions.entry(section.peer).or_default().push(decision);
                }
                self.update();
            }
        }

        fn update(&mut self) {
            if self.speakers.next_update.is_some_and(|due| due <= self.now) {
                for event in self.speakers.update(self.now) {
                    let Event::Speakers(_, speakers) = event else { panic!("{event:?}") };
                    let (names, levels) = speakers.into_iter().unzip();
                    self.reported.push(names);
                    self.levels.push(levels);
                }
                self.reported.dedup();
            }
        }

        fn decisions(&mut self, of: u64) -> Vec<AudioForwardingDecision> {
            self.decisions.remove(&of).unwrap_or_default()
        }
    }

    fn section(peer: u64) -> Section {
        Section { peer, mid: Mid::from("0") }
    }

    #[test]
    fn a_speaker_stays_active_until_a_second_of_silence() {
        let mut talk = Talk::new(3);
        talk.go_on(2000, &[(1, -25)]);
        talk.go_on(700, &[]);
        talk.go_on(1000, &[(1, -30)]);
        assert_eq!(talk.reported, [["1"]], "a breath ends nothing");
        talk.go_on(1100, &[]);
        assert_eq!(talk.reported[1..], [[""; 0]]);
        assert_eq!(talk.speakers.next_update, None, "in silence there is nothing to do");
    }

    #[test]
    fn audio_levels_are_reported_twice_a_second_during_speech() {
        let mut talk = Talk::new(3);
        talk.go_on(1000, &[(0, -30), (1, -10)]);
        talk.levels.clear();
        talk.go_on(3000, &[(0, -30), (1, -10)]);
        assert!((5..=6).contains(&talk.levels.len()), "{:?}", talk.levels);
        assert!(talk.levels.iter().all(|levels| *levels == [-10, -30]), "{:?}", talk.levels);
        talk.go_on(2000, &[(0, -30), (1, -20)]);
        assert_eq!(talk.levels.last(), Some(&vec![-20, -30]));
        talk.go_on(2000, &[]);
        talk.levels.clear();
        talk.go_on(2000, &[]);
        assert!(talk.levels.is_empty());
    }

    #[test]
    fn a_short_noise_does_not_activate_a_speaker() {
        let mut talk = Talk::new(3);
        for _ in 0..5 {
            talk.go_on(80, &[(1, -10)]);
            talk.go_on(1000, &[]);
        }
        assert!(talk.reported.is_empty());
    }

    #[test]
    fn speakers_are_ordered_by_loudness_and_similar_levels_keep_their_order() {
        let mut talk = Talk::new(3);
        talk.go_on(1000, &[(0, -30)]);
        talk.go_on(1000, &[(0, -30), (1, -15)]);
        assert_eq!(talk.reported.last().map(|reported| reported.join(" ")).as_deref(), Some("1 0"));
        let before = talk.reported.len();
        for step in 0..50 {
            talk.go_on(100, &[(0, -20 + step % 5), (1, -18 - step % 5)]);
        }
        assert_eq!(talk.reported.len(), before);
    }

    #[test]
    fn a_muted_speaker_is_removed_from_the_active_speakers() {
        let mut talk = Talk::new(2);
        talk.go_on(1000, &[(0, -30)]);
        talk.speakers.remove_microphone(section(0));
        talk.go_on(100, &[]);
        assert_eq!(talk.reported, [vec!["0".to_owned()], vec![]]);
        talk.speakers.forget(1);
        talk.speakers.update(talk.now);
        assert!(talk.speakers.rooms.is_empty(), "an empty room is forgotten");
    }

    #[test]
    fn all_audio_of_a_small_room_is_forwarded() {
        let mut talk = Talk::new(MAX_FORWARDED as u64);
        talk.go_on(1000, &[(0, -30)]);
        for other in 0..MAX_FORWARDED as u64 {
            assert!(!talk.decisions(other).contains(&AudioForwardingDecision::Buffer));
        }
    }

    #[test]
    fn a_new_speaker_in_a_large_room_is_forwarded_from_the_first_word() {
        let mut talk = Talk::new(30);
        talk.go_on(3000, &[(0, -20), (1, -20), (2, -20), (3, -20), (4, -20)]);
        talk.go_on(1000, &[(0, -20), (1, -20), (2, -20), (3, -20)]);
        talk.decisions.clear();
        talk.go_on(40, &[(9, -50), (0, -20)]); // a soft consonant
        talk.go_on(500, &[(9, -22), (0, -20)]);
        let decisions = talk.decisions(9);
        let activated = decisions.iter().position(|decision| *decision == AudioForwardingDecision::Activate);
        assert!(activated.is_some_and(|at| at <= 2), "{decisions:?}");
        assert!(
            decisions[activated.unwrap_or(0) + 1..]
                .iter()
                .all(|decision| *decision == AudioForwardingDecision::Forward)
        );
        assert!(!talk.decisions(0).contains(&AudioForwardingDecision::Buffer));
    }

    #[test]
    fn background_noise_on_many_microphones_does_not_change_the_speakers() {
        let mut talk = Talk::new(30);
        talk.go_on(1000, &[]);
        talk.decisions.clear();
        for step in 0..100_u64 {
            let noise: Vec<(u64, i8)> = (0..30).map(|id| (id, -55 + ((step + id) % 5) as i8)).collect();
            talk.go_on(20, &noise);
        }
        let changes: usize = talk
            .decisions
            .values()
            .flatten()
            .filter(|decision| **decision == AudioForwardingDecision::Activate)
            .count();
        assert!(changes <= MAX_FORWARDED, "{changes}");
        assert!(talk.reported.is_empty());
    }
}
