//! The cluster as a whole: Metadata, what ApiVersions tells, and UpdateFeatures.

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, UpdateFeaturesRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::cluster::{Cluster, Effect, Node};
use crate::connection::{Connection, api_name};
use crate::error::{ClientError, check};
use crate::text;

/// A cluster and who is in it.
#[derive(Debug, Clone)]
pub struct ClusterInfo {
    /// Its id.
    pub id: Option<String>,
    /// The broker that decides, or answers for who does.
    pub controller: Option<i32>,
    /// Its brokers, by id.
    pub nodes: Vec<Node>,
    /// What the cluster has switched on.
    pub features: Vec<Feature>,
    /// The highest levels that the first broker could serve.
    pub supported: Vec<Feature>,
    /// What the first broker serves.
    pub apis: Vec<ApiRange>,
}

/// A feature of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feature {
    /// Its name.
    pub name: String,
    /// The level that is in force.
    pub level: i16,
}

/// The versions of an API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiRange {
    /// Its key.
    pub key: i16,
    /// Its name, where it is known.
    pub name: String,
    /// The lowest version.
    pub min: i16,
    /// The highest version.
    pub max: i16,
}

impl Cluster {
    /// Raises features to these levels: all of them, or none. A `dry_run` is refused as that would be.
    pub async fn raise_features(&self, features: &[Feature], dry_run: bool) -> Result<(), ClientError> {
        let update = |feature: &Feature| {
            FeatureUpdateKey::default()
                .with_feature(text(&feature.name))
                .with_max_version_level(feature.level)
        };
        let request = UpdateFeaturesRequest::default()
            .with_timeout_ms(self.timeout_ms())
            .with_validate_only(dry_run)
            .with_feature_updates(features.iter().map(update).collect());
        self.retry(Effect::None, async || {
            let answer = self.controller().await?.call(&request).await?;
            check(answer.error_code, &answer.error_message, || {
                "the cluster's features".to_owned()
            })?;
            answer.results.iter().try_for_each(|result| {
                check(result.error_code, &result.error_message, || {
                    format!("feature {}", &*result.feature)
                })
            })
        })
        .await
    }

    /// The highest level of a feature that a broker could serve; 0 where it does not know it.
    pub async fn supported_level(&self, broker: i32, feature: &str) -> Result<i16, ClientError> {
        let answer = versions(&*self.broker(broker).await?).await?;
        let found = answer.supported_features.iter().find(|it| *it.name == *feature);
        Ok(found.map_or(0, |it| it.max_version))
    }

    /// Describes the cluster.
    pub async fn describe(&self) -> Result<ClusterInfo, ClientError> {
        let metadata = self
            .retry(Effect::None, async || self.metadata(Some(&[]), false).await)
            .await?;
        let connection = self.any().await?;
        let mut id = metadata.cluster_id.as_ref().map(|id| id.to_string());
        let mut controller = Some(metadata.controller_id.0).filter(|id| *id >= 0);
        if connection.serves(ApiKey::DescribeCluster).is_some() {
            let answer = connection.call(&DescribeClusterRequest::default()).await?;
            check(answer.error_code, &answer.error_message, || "the cluster".to_owned())?;
            id = Some(answer.cluster_id.to_string());
            // Metadata names some broker while none is the controller.
            controller = Some(answer.controller_id.0).filter(|id| *id >= 0);
        }
        let answer = versions(&connection).await?;
        let feature = answer.finalized_features.iter().map(|feature| Feature {
            name: feature.name.to_string(),
            level: feature.max_version_level,
        });
        let supported = answer.supported_features.iter().map(|feature| Feature {
            name: feature.name.to_string(),
            level: feature.max_version,
        });
        let apis = answer.api_keys.iter().map(|api| ApiRange {
            key: api.api_key,
            name: api_name(api.api_key),
            min: api.min_version,
            max: api.max_version,
        });
        let mut features: Vec<Feature> = feature.collect();
        features.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(ClusterInfo {
            id,
            controller,
            nodes: self.nodes().await,
            features,
            supported: supported.collect(),
            apis: apis.collect(),
        })
    }
}

async fn versions(connection: &Connection) -> Result<ApiVersionsResponse, ClientError> {
    let mut request = ApiVersionsRequest::default();
    if connection.version::<ApiVersionsRequest>()? >= 3 {
        request = request
            .with_client_software_name(StrBytes::from_static_str("weir"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
    }
    connection.call(&request).await
}
