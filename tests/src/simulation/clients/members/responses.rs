//! Handles the group members' responses, and checks the groups after a restart.

use super::*;

impl World {
    pub(crate) fn poll_members(&mut self) -> Result<(), Broken> {
        for (offset, until, mut answer) in std::mem::take(&mut self.members.unused_commits) {
            match answer.try_recv() {
                Ok(Response::OffsetCommit(response)) if response.topics[0].partitions[0].error_code == 0 => {
                    let kept = &mut self.members.unused.kept;
                    *kept = (*kept).max(Some((offset, until)));
                }
                Err(TryRecvError::Empty) => self.members.unused_commits.push((offset, until, answer)),
                _ => {}
            }
        }
        for which in 0..GROUPS {
            self.poll_member_offsets(which)?;
            for index in 0..MEMBERS {
                self.poll_member(which, index)?;
            }
        }
        Ok(())
    }

    fn poll_member_offsets(&mut self, which: usize) -> Result<(), Broken> {
        let group = &mut self.members.groups[which];
        for (offset, mut answer) in std::mem::take(&mut group.commits) {
            match answer.try_recv() {
                // If a member joined or left concurrently, the order is unknown and the commit gives no lower bound.
                Ok(Response::OffsetCommit(response))
                    if response.topics[0].partitions[0].error_code == 0 && !group.stable_assignments.is_empty() =>
                {
                    group.min_offset = group.min_offset.max(offset);
                }
                Err(TryRecvError::Empty) => group.commits.push((offset, answer)),
                _ => {}
            }
        }
        for (floor, mut answer) in std::mem::take(&mut group.fetches) {
            match answer.try_recv() {
                Ok(Response::OffsetFetch(response)) if response.error_code == 0 => {
                    let found = response.topics[0].partitions[0].committed_offset;
                    self.report.checked(IN_USE);
                    if which == 0 && found.max(0) < floor {
                        return broken(IN_USE, format!("{} returns {found} after {floor}", name(which)));
                    }
                }
                Err(TryRecvError::Empty) => group.fetches.push((floor, answer)),
                _ => {}
            }
        }
        Ok(())
    }

    fn poll_member(&mut self, which: usize, index: usize) -> Result<(), Broken> {
        let group = &mut self.members.groups[which];
        let member = &mut group.members[index];
        match std::mem::take(&mut member.phase) {
            MemberPhase::Joining(mut answer) => match answer.try_recv() {
                Ok(Response::JoinGroup(response)) => match ResponseError::try_from_code(response.error_code) {
                    None => {
                        let generation = response.generation_id;
                        member.id = response.member_id.to_string();
                        member.generation = generation;
                        member.phase = MemberPhase::Joined;
                        if !response.members.is_empty() {
                            let mut ids: Vec<String> = response
                                .members
                                .iter()
                                .map(|member| member.member_id.to_string())
                                .collect();
                            ids.sort_by_key(|id| *id != member.id);
                            group.leader = Some((generation, ids));
                        }
                        self.report.checked(MONOTONIC);
                        let known = group.generation;
                        if which == 0 && generation < known {
                            return broken(MONOTONIC, format!("{}: {generation} after {known}", name(which)));
                        }
                    }
                    Some(ResponseError::MemberIdRequired) => member.id = response.member_id.to_string(),
                    Some(ResponseError::UnknownMemberId | ResponseError::FencedInstanceId) => member.id.clear(),
                    Some(_) => {}
                },
                Err(TryRecvError::Empty) => member.phase = MemberPhase::Joining(answer),
                _ => {}
            },
            MemberPhase::Syncing(mut answer) => match answer.try_recv() {
                Ok(Response::SyncGroup(response)) => match ResponseError::try_from_code(response.error_code) {
                    None => {
                        member.phase = MemberPhase::Stable;
                        self.report.outcome("SyncGroups acknowledged");
                        group.generation = group.generation.max(member.generation);
                        let (id, generation) = (member.id.clone(), member.generation);
                        // The group is not stable if another member has joined or left in the meantime.
                        let is_stable = |member: &Member| {
                            matches!(
                                member.phase,
                                MemberPhase::Stable | MemberPhase::Joined | MemberPhase::Syncing(_)
                            ) && member.generation == generation
                        };
                        if group.members.iter().all(is_stable) {
                            group.stable_assignments.insert(id, response.assignment);
                        }
                    }
                    Some(ResponseError::RebalanceInProgress) => {}
                    Some(ResponseError::CoordinatorLoadInProgress | ResponseError::NotCoordinator) => {
                        member.phase = MemberPhase::Joined;
                    }
                    Some(_) => member.id.clear(),
                },
                Err(TryRecvError::Empty) => member.phase = MemberPhase::Syncing(answer),
                _ => member.phase = MemberPhase::Joined,
            },
            MemberPhase::Leaving(mut answer) => match answer.try_recv() {
                Err(TryRecvError::Empty) => member.phase = MemberPhase::Leaving(answer),
                left => {
                    if left.is_ok() {
                        member.id.clear();
                    }
                    group.allow_generation_reset();
                }
            },
            step => member.phase = step,
        }
        Ok(())
    }

    /// Checks that stable groups are unchanged after a restart.
    pub(crate) fn check_members_after_start(&mut self) -> Result<(), Broken> {
        for which in 0..GROUPS {
            let settled = self.members.groups[which].stable_assignments.clone();
            let Some(running) = self.running.as_ref().filter(|_| !settled.is_empty()) else {
                continue;
            };
            let Ok(coordinator) = running.coordinators.find(&name(which)) else {
                continue;
            };
            let Ok(described) = coordinator.read(|shard| shard.describe_groups(&[group_id(&name(which))], 5)) else {
                continue;
            };
            self.report.checked(DURABLE);
            let state = described[0].group_state.to_string();
            let found: BTreeMap<String, Bytes> = described[0]
                .members
                .iter()
                .map(|member| (member.member_id.to_string(), member.member_assignment.clone()))
                .collect();
            let is_there = |(id, assignment): (&String, &Bytes)| found.get(id) == Some(assignment);
            // Only the first group is checked, because the second group's sessions may have expired.
            if which == 0 && (state != "Stable" || !settled.iter().all(is_there)) {
                return broken(
                    DURABLE,
                    format!("{} is {state} with {found:?}, it was {settled:?}", name(which)),
                );
            }
            let generation = self.members.groups[which].generation;
            for index in 0..MEMBERS {
                let member = &self.members.groups[which].members[index];
                let (id, is_in) = (member.id.clone(), matches!(member.phase, MemberPhase::Stable));
                if which != 0 || !is_in || !settled.contains_key(&id) || member.generation != generation {
                    continue;
                }
                match self.heartbeat_result(which, index, &id, generation) {
                    Some(0) | None => {}
                    Some(error) => {
                        return broken(DURABLE, format!("{id} of generation {generation} gets {error}"));
                    }
                }
            }
        }
        Ok(())
    }
}
